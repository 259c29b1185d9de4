#include "common/core/codec/checksum.h"

#include <bit>

#include "common/core/codec/varint.h"

namespace dunlin {

namespace {

constexpr std::uint64_t kPrime1 = 0x9e3779b185ebca87, kPrime2 = 0xc2b2ae3d27d4eb4f,
                        kPrime3 = 0x165667b19e3779f9, kPrime4 = 0x85ebca77c2b2ae63,
                        kPrime5 = 0x27d4eb2f165667c5;

constexpr std::uint64_t absorb(std::uint64_t lane, std::uint64_t word) {
  return std::rotl(lane + word * kPrime2, 31) * kPrime1;
}

}  // namespace

std::uint64_t xxh64(ByteView bytes, std::uint64_t seed) {
  const std::uint8_t* at = bytes.data();
  const std::uint8_t* const end = at + bytes.size();
  std::uint64_t hash = seed + kPrime5;
  if (end - at >= 32) {
    std::uint64_t a = seed + kPrime1 + kPrime2, b = seed + kPrime2, c = seed, d = seed - kPrime1;
    for (; end - at >= 32; at += 32) {
      a = absorb(a, load_le64(at));
      b = absorb(b, load_le64(at + 8));
      c = absorb(c, load_le64(at + 16));
      d = absorb(d, load_le64(at + 24));
    }
    hash = std::rotl(a, 1) + std::rotl(b, 7) + std::rotl(c, 12) + std::rotl(d, 18);
    for (const std::uint64_t lane : {a, b, c, d})
      hash = (hash ^ absorb(0, lane)) * kPrime1 + kPrime4;
  }
  hash += bytes.size();
  for (; end - at >= 8; at += 8)
    hash = std::rotl(hash ^ absorb(0, load_le64(at)), 27) * kPrime1 + kPrime4;
  if (end - at >= 4) {
    std::uint64_t word = 0;
    for (int shift = 0; shift < 32; shift += 8) word |= std::uint64_t{*at++} << shift;
    hash = std::rotl(hash ^ word * kPrime1, 23) * kPrime2 + kPrime3;
  }
  for (; at < end; ++at) hash = std::rotl(hash ^ *at * kPrime5, 11) * kPrime1;
  hash = (hash ^ hash >> 33) * kPrime2;
  hash = (hash ^ hash >> 29) * kPrime3;
  return hash ^ hash >> 32;
}

void append_checksum(Bytes& bytes, std::uint64_t seed) {
  const std::uint64_t sum = xxh64(bytes, seed);
  bytes.resize(bytes.size() + kChecksumBytes);
  store_le64(bytes.data() + bytes.size() - kChecksumBytes, sum);
}

Result<ByteView> verify_checksum(ByteView bytes, std::uint64_t seed) {
  if (bytes.size() < kChecksumBytes) return {Errc::corrupt, "a checksum is missing"};
  const ByteView contents = bytes.first(bytes.size() - kChecksumBytes);
  if (xxh64(contents, seed) != load_le64(bytes.data() + contents.size()))
    return {Errc::corrupt, "a checksum is wrong"};
  return contents;
}

}  // namespace dunlin
