#pragma once

#include <cstdint>

namespace dunlin {

// Writes a number to `out` as 8 big-endian bytes, the encoding used in hashed and signed data.
inline void put_be64(std::uint8_t* out, std::uint64_t value) {
#pragma GCC unroll 8  // lets the compiler use one instruction
  for (int i = 7; i >= 0; --i, value >>= 8) out[i] = static_cast<std::uint8_t>(value);
}

}  // namespace dunlin
