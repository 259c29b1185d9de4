#pragma once

#include "dunlin/bytes.h"
#include "dunlin/result.h"

namespace dunlin {

// Returns XXH64 (https://xxhash.com). It finds accidents, and is no defence against an attacker.
std::uint64_t xxh64(ByteView bytes, std::uint64_t seed = 0);

inline constexpr std::size_t kChecksumBytes = 8;
// Appends the XXH64 of the bytes, low byte first.
void append_checksum(Bytes& bytes, std::uint64_t seed = 0);
// Returns the bytes before the checksum, or `corrupt`.
Result<ByteView> verify_checksum(ByteView bytes, std::uint64_t seed = 0);

}  // namespace dunlin
