#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "dunlin/bytes.h"
#include "dunlin/stream.h"

namespace dunlin {

// The only NaN that our formats write.
constexpr std::uint64_t kCanonicalNan = 0x7ff8000000000000ULL;
// Returns whether an IEEE 754 bit pattern is a NaN.
constexpr bool is_nan(std::uint64_t bits) {
  return (bits & 0x7fffffffffffffffULL) > 0x7ff0000000000000ULL;
}

// Reads and writes deterministic CBOR (RFC 8949, section 4.2) with libcbor's streaming functions.
// Two differences keep re-encoding simple: floats always take 64 bits, and NaN is always
// 7ff8000000000000. Supports only the types of our formats: integers, byte strings, text, arrays,
// bool, null and float. No indefinite lengths, tags or maps.

class CborWriter {
 public:
  explicit CborWriter(Bytes& out) : out_(out) {}

  void array(std::uint64_t items);
  void uint(std::uint64_t value);
  void integer(std::int64_t value);
  void bytes(ByteView value);
  void text(std::string_view value);
  void boolean(bool value);
  void null();
  void real(double value);
  // Writes each row as an array of its time minus `base` and its cells. This is several times
  // faster than the functions above.
  void rows(const Rows& rows, std::int64_t base);
  void raw(ByteView item);  // appends an item that is already canonical CBOR

 private:
  Bytes& out_;
};

// Returns the number of bytes that integer() writes.
std::size_t cbor_size(std::int64_t value);

// Strict pull parser. Returns `malformed` for anything that a CborWriter would not write, and
// `truncated` when the input ends inside an item. Views point into the input. Errors include the
// byte offset.
class CborReader {
 public:
  enum class Type { uint, negative, bytes, text, array, boolean, null, real, end };

  explicit CborReader(ByteView input) : input_(input) {}

  std::size_t offset() const { return offset_; }
  bool at_end() const { return offset_ == input_.size(); }
  // Returns the type of the next item without consuming it. Returns Type::end if the input is
  // exhausted or the type is not supported.
  Type peek() const;

  Result<std::uint64_t> array();  // number of items; at most the number of remaining bytes
  Result<void> array_of(std::uint64_t items);
  Result<std::uint64_t> uint();
  Result<std::int64_t> integer();
  Result<ByteView> bytes();
  Result<void> bytes_into(std::span<std::uint8_t> out);  // reads a byte string of out's exact size
  Result<std::string_view> text();                       // reads a text, which must be valid UTF-8
  Result<bool> boolean();
  Result<void> null();
  Result<double> real();
  // Skips one item of any kind and returns its bytes. Allows `depth` levels of nested arrays.
  Result<ByteView> skip(int depth = 8);
  // Returns `malformed` if unread input remains.
  Result<void> finish() const;

  Error error(Errc code, std::string_view what) const;

 private:
  struct Item;
  Result<Item> next(Type expected, std::string_view what);

  ByteView input_;
  std::size_t offset_ = 0;
};

}  // namespace dunlin
