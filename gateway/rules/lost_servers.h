#pragma once

#include <set>
#include <vector>

#include "common/node/node_view.h"

namespace dunlin::gateway {

// Decides whose silence means something while this gateway cannot hear another server. A device may
// then be delivering to that server (docs/internals/servers.md). It does no I/O.
class LostServers {
 public:
  // Takes the present state. `servers` are the gateways of the fleet's servers, in their order.
  void observe(std::vector<NodeId> servers, const node::NodeReport& report);

  // Returns true unless a server is lost, and this gateway has not heard the device since then.
  bool watches(const NodeId& device) const { return lost_.empty() || heard_.contains(device); }
  // Returns the number of devices that this gateway does not watch.
  std::size_t unwatched() const { return unwatched_; }
  // Returns whether a further server may seem lost only because the first one is. All bridges end
  // at the first server.
  bool is_behind_first(const NodeId& server) const;

 private:
  std::vector<NodeId> servers_;
  std::set<NodeId> lost_, heard_;
  UtcMicros since_ = 0;  // when `heard_` was last emptied
  std::uint64_t connects_ = 0;
  std::size_t unwatched_ = 0;
};

}  // namespace dunlin::gateway
