#pragma once
// The subset of CBOR that docs/reference/wire_format.md uses, in buffers of a fixed size.

#include <string.h>

#include "dunlin_micro.h"

#define DUNLIN_MICRO_TRY(call)                                                            \
  do {                                                                                    \
    if (const dunlin_micro_result tried = (call); tried != DUNLIN_MICRO_OK) return tried; \
  } while (false)

namespace dunlin::micro {

using Result = dunlin_micro_result;
using Bytes = dunlin_micro_bytes;

constexpr uint64_t lesser(uint64_t a, uint64_t b) {
  return a < b ? a : b;
}
constexpr uint64_t greater(uint64_t a, uint64_t b) {
  return a > b ? a : b;
}
constexpr uint64_t distance(uint64_t a, uint64_t b) {
  return lesser(a - b, b - a);
}

bool equal(const Bytes& a, const Bytes& b);
Bytes bytes_of(const char* text);

enum class Major : uint8_t { number, negative, bytes, text, array, map, tag, simple };
constexpr uint8_t kFalse = 0xf4, kTrue = 0xf5, kNull = 0xf6, kReal = 0xfb;

// Writes nothing more once the buffer is full, so one check of ok() at the end is enough.
class Writer {
 public:
  Writer(uint8_t* data, size_t capacity);

  Writer& byte(uint8_t value);
  Writer& raw(const Bytes& value);
  Writer& chars(const char* value);  // without a head
  Writer& big_endian(uint64_t value, size_t size);
  Writer& hex(const Bytes& value);
  Writer& head(Major major, uint64_t value);
  Writer& number(uint64_t value);
  Writer& integer(uint64_t twos_complement);
  Writer& array(size_t items);
  Writer& boolean(bool value) { return byte(value ? kTrue : kFalse); }
  Writer& bytes(const Bytes& value);
  Writer& text(const char* value);
  // Inserts a head before the bytes from `offset` on, whose size was unknown until now.
  void insert_head(size_t offset, Major major, uint64_t value);
  void truncate(size_t size) { size_ = size; }
  void fail() { ok_ = false; }

  bool ok() const { return ok_; }
  size_t size() const { return size_; }
  Bytes written(size_t offset = 0) const { return {data_ + offset, size_ - offset}; }

 private:
  uint8_t* data_;
  size_t capacity_;
  size_t size_ = 0;
  bool ok_ = true;
};

// Reads hostile input. After an error, all results are 0 or empty, and ok() is false.
class Reader {
 public:
  struct Item {
    uint8_t first;   // the initial byte
    uint64_t value;  // a number in two's complement, a length, or the bits of a real
    Bytes content;   // of a string
    Major major() const { return static_cast<Major>(first >> 5); }
  };

  explicit Reader(const Bytes& input);

  Bytes raw(uint64_t size);
  uint64_t big_endian(size_t size);
  Item item();  // of an array, reads only the head
  uint64_t number();
  size_t array();
  Bytes bytes();
  void bytes_into(uint8_t* out, size_t size);
  void skip(uint64_t items);
  void require(bool condition);

  bool ok() const { return ok_; }
  Bytes rest() const { return rest_; }
  // Returns what was read since rest() returned `earlier`.
  Bytes since(const Bytes& earlier) const { return {earlier.data, earlier.size - rest_.size}; }

 private:
  Item expect(Major major);

  Bytes rest_;
  bool ok_ = true;
};

}  // namespace dunlin::micro
