#pragma once

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/ids.h"

namespace dunlin::storage {

// Says which shard stores the logs of a node. All logs of a node share one shard, because its track
// 0 is committed together with what that says about its other logs. The first shard has the node's
// own logs and those of the fleet's authority. Other known nodes stay in the shard where they were
// found; the id of a new node decides.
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
  std::vector<Found> elsewhere_;  // nodes outside the shard that their id names; ascending
};

}  // namespace dunlin::storage
