#pragma once

#include <algorithm>
#include <cstdint>

namespace dunlin::node {

// SQLite's write-ahead log takes at most this share of a database's size limit.
inline constexpr std::uint64_t kWalShare = 8;

// Returns the part of a size limit that stays free for the writes between two checks of the disk.
constexpr std::uint64_t unseen_bytes(std::uint64_t size_limit) {
  return std::min<std::uint64_t>(size_limit / kWalShare, 512 << 10);
}

}  // namespace dunlin::node
