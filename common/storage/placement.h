#pragma once

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/ids.h"

namespace dunlin::storage {

// Decides which database file (shard) stores a node's logs. They all share one file, because one
// transaction may update several of them.
//
// The first file holds the logs of this node and of the fleet's certificate authority. Any other
// node is assigned by its id when it first appears, and never moves.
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
  std::vector<Found> elsewhere_;  // nodes not in the file that their id implies; sorted
};

}  // namespace dunlin::storage
