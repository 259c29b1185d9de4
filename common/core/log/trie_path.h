#pragma once

#include <compare>
#include <cstdint>
#include <optional>

#include "common/base/check.h"
#include "common/core/log/log_id.h"

namespace dunlin {

// A log's key in a DigestTrie: the first 8 bytes of SHA-256(log_id_bytes(log)) as a big-endian
// number. Its sixteen nibbles, the highest first, lead from the root to the log.
using TrieKey = std::uint64_t;
TrieKey trie_key(const LogId& log);

// A position in a DigestTrie, given as a key prefix of 0 to 16 nibbles. The root is the empty path.
// Every path is valid, whether or not a trie has a node or log there.
//
// Paths are ordered depth first: a path, then all paths under it, then its next sibling.
class TriePath {
 public:
  // The greatest depth of a path: all 16 nibbles of a 64-bit key.
  static constexpr unsigned kDepthMax = 16;

  TriePath() = default;
  // Builds a path from `depth` nibbles, highest first: (3, 0x1a2) gives the path 1, a, 2. Returns
  // nothing if `depth` exceeds kDepthMax or the number has more nibbles. Safe for untrusted input.
  static std::optional<TriePath> of(std::uint64_t depth, std::uint64_t nibbles) {
    if (depth > kDepthMax) return std::nullopt;
    if (depth < kDepthMax && nibbles >> (4 * depth) != 0) return std::nullopt;
    const auto length = static_cast<unsigned>(depth);
    return TriePath(length, length == 0 ? 0 : nibbles << unused(length));
  }

  unsigned depth() const { return depth_; }
  // Returns the path as a number: the path 1, a, 2 gives 0x1a2.
  std::uint64_t nibbles() const { return depth_ == 0 ? 0 : bits_ >> unused(depth_); }

  // Returns the path of a child. Requires depth() < kDepthMax and nibble < 16.
  TriePath child(unsigned nibble) const {
    DUNLIN_CHECK(depth_ < kDepthMax && nibble < 16);
    return TriePath(depth_ + 1, bits_ | std::uint64_t{nibble} << unused(depth_ + 1));
  }
  // Returns whether this path is a prefix of `key`.
  bool holds(TrieKey key) const { return depth_ == 0 || (key ^ bits_) >> unused(depth_) == 0; }
  // Returns the nibble of `key` at index `depth`; 0 is the highest. Requires depth < kDepthMax.
  static unsigned step(TrieKey key, unsigned depth) {
    return static_cast<unsigned>(key >> unused(depth + 1)) & 15U;
  }
  // Returns a nibble of this path. Requires depth < depth().
  unsigned step(unsigned depth) const { return step(bits_, depth); }

  auto operator<=>(const TriePath&) const = default;

 private:
  TriePath(unsigned depth, std::uint64_t bits) : bits_(bits), depth_(depth) {}
  // Returns the number of bits after the first `depth` nibbles of a key.
  static unsigned unused(unsigned depth) { return 64 - 4 * depth; }

  std::uint64_t bits_ = 0;  // the path's nibbles, left-aligned and padded with zeros
  unsigned depth_ = 0;
};

}  // namespace dunlin
