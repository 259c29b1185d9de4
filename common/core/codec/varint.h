#pragma once

#include <bit>
#include <cstring>
#include <string>

#include "dunlin/bytes.h"

namespace dunlin {

// Encodes 64-bit numbers as LEB128 (DWARF 5, section 7.6): seven bits a byte, low bits first,
// always in the shortest form. Zigzag maps signed numbers to unsigned ones: 0, -1, 1, -2, 2 ...

inline constexpr std::size_t kVarintBytesMax = 10;

constexpr std::uint64_t zigzag(std::int64_t value) {
  return static_cast<std::uint64_t>(value) << 1 ^ static_cast<std::uint64_t>(value >> 63);
}
constexpr std::int64_t unzigzag(std::uint64_t value) {
  return static_cast<std::int64_t>(value >> 1 ^ (0 - (value & 1)));
}

constexpr std::size_t varint_size(std::uint64_t value) {
  // ceil(bits / 7) without a division, exact for 1 to 64 bits.
  return (static_cast<std::size_t>(std::bit_width(value | 1)) * 9 + 64) / 64;
}

// Writes varint_size(value) bytes and returns a pointer past them. The buffer must have room.
inline std::uint8_t* put_varint(std::uint8_t* to, std::uint64_t value) {
  while (value >= 0x80) {
    *to++ = static_cast<std::uint8_t>(value | 0x80);
    value >>= 7;
  }
  *to++ = static_cast<std::uint8_t>(value);
  return to;
}

// `out` is Bytes or a string.
void append_varint(auto& out, std::uint64_t value) {
  std::uint8_t buffer[kVarintBytesMax];
  out.insert(out.end(), buffer, put_varint(buffer, value));
}

// Load and store eight bytes, little endian.
inline std::uint64_t load_le64(const std::uint8_t* from) {
  std::uint64_t value = 0;
  std::memcpy(&value, from, sizeof value);
  return std::endian::native == std::endian::little ? value : __builtin_bswap64(value);
}
inline void store_le64(std::uint8_t* to, std::uint64_t value) {
  if (std::endian::native != std::endian::little) value = __builtin_bswap64(value);
  std::memcpy(to, &value, sizeof value);
}

// Reads a payload sequentially. Returns `truncated` if the input ends early and `malformed` for an
// invalid encoding. Errors include the byte offset.
class PayloadReader {
 public:
  explicit PayloadReader(ByteView input) : input_(input) {}

  std::size_t offset() const { return offset_; }
  std::size_t left() const { return input_.size() - offset_; }
  bool at_end() const { return left() == 0; }

  Result<std::uint8_t> byte() {
    if (at_end()) return truncated();
    return input_[offset_++];
  }
  Result<ByteView> bytes(std::uint64_t size) {
    if (size > left()) return truncated();
    const ByteView view = input_.subspan(offset_, static_cast<std::size_t>(size));
    offset_ += view.size();
    return view;
  }
  Result<std::uint64_t> varint() {
    std::uint64_t value = 0;
    for (unsigned shift = 0; shift < 70; shift += 7) {
      if (at_end()) return truncated();
      const std::uint64_t byte = input_[offset_++];
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) {
        if (byte == 0 && shift > 0) return error(Errc::malformed, "varint with a needless byte");
        if (shift == 63 && byte > 1) break;
        return value;
      }
    }
    return error(Errc::malformed, "varint beyond 64 bits");
  }

  // Returns the unread bytes for bulk decoding. Afterwards, call skip() with the number consumed.
  ByteView rest() const { return input_.subspan(offset_); }
  void skip(std::size_t size) { offset_ += size; }

  Error truncated() const { return error(Errc::truncated, "payload ends early"); }
  Error error(Errc code, std::string_view what) const {
    return {code, std::string(what) + " at offset " + std::to_string(offset_)};
  }

 private:
  ByteView input_;
  std::size_t offset_ = 0;
};

}  // namespace dunlin
