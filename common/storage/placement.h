#pragma once

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/ids.h"

namespace dunlin::storage {

// Determines which database file (shard) stores the logs of a node. All logs of a node share one
// shard, because an entry of its control track may update its other logs in the same transaction.
// The first shard has the logs of this node and of the fleet's authority. A node never moves to
// another shard. A new node's shard is computed from its id.
class Placement {
 public:
  struct Options {
    NodeId self;
    std::optional<NodeId> authority = {};
    std::size_t spread = 1;  // number of shards that take new nodes
  };
  using Found = std::pair<NodeId, std::uint8_t>;

  // `found` lists every stored node with its shard. Returns `exists` when a node is in two shards,
  // or when this node is not in the first.
  static Result<Placement> make(const Options& options, const std::vector<Found>& found);

  std::size_t of(const NodeId& node) const;
  bool is_authority(const NodeId& node) const { return node == options_.authority; }

 private:
  explicit Placement(const Options& options) : options_(options) {}
  std::size_t by_id(const NodeId& node) const;

  Options options_;
  std::vector<Found> elsewhere_;  // nodes whose shard differs from by_id(); sorted
};

}  // namespace dunlin::storage
