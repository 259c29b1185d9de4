#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <variant>
#include <vector>

#include "common/base/sha256.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/core/log/trie_path.h"

namespace dunlin {

using Digest16 = std::array<std::uint8_t, 16>;  // the first 16 bytes of a SHA-256

// Summarises one log, or a set of logs, in two hashes. `head` covers the newest entry of each log,
// and `missing` covers the gaps.
struct DigestPair {
  Digest16 head{};
  Digest16 missing{};
  bool operator==(const DigestPair&) const = default;
};

// Returns two hashes of one log, one of its newest entry and one of its gaps:
//   head    = SHA-256("dunlin/1 digest head" || log || head || hash(head))
//   missing = SHA-256("dunlin/1 digest missing" || log || number of gaps || first || last || ...)
// Both are cut to 16 bytes, and `missing` is all zero if the log has no gaps. `log` stands for
// log_id_bytes(), and numbers are 8 bytes, big endian. Do not pass entries that retention deleted
// as gaps, because replicas retain different amounts of history.
DigestPair log_digest(const LogId& log, Seq head, const Hash& head_hash,
                      const IntervalSet& missing);

// A Merkle trie over a set of logs, keyed by trie_key() (wire_format.md, "Digest"). Two peers
// compare their tries to find the logs that differ, without listing all logs. The hashes do not
// depend on insertion order:
//
//   a subtree with at most 16 logs is a leaf; any other has 16 children, down to kDepthMax;
//   leaf  = SHA-256("dunlin/1 digest leaf"  || its logs' digests by ascending (key, log id))
//   inner = SHA-256("dunlin/1 digest inner" || its 16 children's hashes in order)
//
// Each trie node has two such hashes, truncated to 16 bytes: one over the `head` digests and one
// over the `missing` digests. Empty or all-zero input hashes to 16 zero bytes.
//
// Hashes are computed lazily and cached, so even const functions are not thread-safe. At 100,000
// logs, the trie uses about 130 bytes per log.
class DigestTrie {
 public:
  // Summarises one child of a trie node for comparison with a peer. The value is the first 8 bytes
  // of SHA-256 over "dunlin/1 digest child" and the child's DigestPair, or zero if the child has no
  // logs.
  using ChildHash = std::array<std::uint8_t, 8>;
  using ChildHashes = std::array<ChildHash, 16>;

  // Adds a log or replaces its digest. An unchanged digest leaves the cached hashes valid.
  void set(const LogId& log, const DigestPair& digest);
  // Removes a log; ignores an unknown one.
  void erase(const LogId& log);

  std::size_t size() const { return root_.count; }
  // Two tries have equal roots if and only if they hold the same logs with the same digests.
  DigestPair roots() const { return hash_of(root_); }

  // ---- Comparing with a peer's trie. A path's hashes depend only on the logs under the path, so
  // two peers can compare any path, even if their tries have no node there. ----

  // Returns the number of logs under a path, in O(depth). Callers use it to decide whether to send
  // a peer the list of these logs or only the hashes of the path's children.
  std::size_t count(const TriePath& path) const;
  // Returns the logs under a path, by ascending (key, log id). O(depth + result).
  std::vector<LogId> logs(const TriePath& path) const;
  // Returns the hashes of a path's 16 children, or nullopt for a path of maximum depth. Costs 16
  // hash computations, or up to 48 if the path ends at or below a leaf.
  std::optional<ChildHashes> children(const TriePath& path) const;
  // Returns the children of a path, ascending, whose hashes differ from those of a peer. Includes
  // children for which only one side has logs. Costs as much as children().
  std::vector<TriePath> differing(const TriePath& path, const ChildHashes& theirs) const;

 private:
  static constexpr std::size_t kLeafLogsMax = 16;

  struct Item {
    TrieKey key;
    LogId log;
    DigestPair digest;
    bool before(const Item& other) const;
  };
  using Items = std::vector<Item>;  // the logs of a leaf, sorted by key

  struct Node {
    std::variant<Items, std::vector<Node>> below;  // a leaf has logs, an inner node 16 children
    std::uint32_t count = 0;                       // number of logs in this subtree
    mutable bool hashed = true;                    // false if the cached hashes must be recomputed
    mutable DigestPair digest = {};
  };

  static bool put(Node& node, unsigned depth, const Item& item);
  static bool take(Node& node, unsigned depth, const Item& item);
  static void split(Node& node, unsigned depth);
  static void join(Node& node);
  static void collect(const Node& node, Items& items);
  static const DigestPair& hash_of(const Node& node);
  static DigestPair hash_of(const Items& leaf);
  static ChildHash child_hash(const DigestPair& digest);
  // Follows `path` from the root and returns the node reached, stopping early at a leaf.
  const Node& nearest(const TriePath& path) const;
  // Returns those logs of `leaf` whose keys begin with `path`.
  static Items under(const Items& leaf, const TriePath& path);

  Node root_;
};

}  // namespace dunlin
