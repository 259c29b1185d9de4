#pragma once

#include <cstdint>

#include "dunlin/bytes.h"

namespace dunlin::formats {

// Continues a CRC-16 with the reflected polynomial 0x8005. Modbus begins with 0xffff, and the P1
// port of smart meters with 0.
inline std::uint16_t crc16(ByteView bytes, std::uint16_t crc) {
  for (const std::uint8_t byte : bytes) {
    crc ^= byte;
    for (int bit = 0; bit < 8; ++bit) crc = (crc >> 1) ^ ((crc & 1) != 0 ? 0xa001 : 0);
  }
  return crc;
}

}  // namespace dunlin::formats
