#pragma once

#include <string_view>

#include "common/node/node_view.h"

namespace dunlin::api {

std::string_view name_of(Role role);
std::string_view name_of(replication::PeerState state);

// Returns whether to monitor a node's lag and silence. Returns false for this node, the authority
// and revoked nodes.
bool is_awaited(const replication::NodeStatus& node, const node::NodeReport& report);

// Returns whether a node is connected, or sleeps between its sends and keeps its schedule.
inline bool is_in_touch(const replication::NodeStatus& node) {
  return node.state == replication::PeerState::up || node.state == replication::PeerState::asleep;
}

// Returns whether no gateway hears a node, and no schedule explains that.
inline bool is_away(const replication::NodeStatus& node) {
  return !is_in_touch(node) && node.state != replication::PeerState::remote;
}

// Returns how many withheld readings a node has dropped, so that only their summaries remain.
std::uint64_t reduced_readings_of(const replication::NodeStatus& node);

// The log entries that are known to exist but have not reached this node.
struct Lag {
  std::uint64_t entries = 0;
  Duration age{};  // time since the oldest missing entry was written; 0 = none
  // The age of the oldest entry that is missing or may be, because we do not hear the node.
  Duration staleness{};
};
Duration lag_of(const replication::LogStatus& log, const Moment& now);
Lag lag_of(const replication::NodeStatus& node, const Moment& now);
// Raises `worst` to the lag of a node. A silence that its schedule explains does not count.
void include_in(Lag& worst, const replication::NodeStatus& node, const Lag& lag);

inline double to_seconds(Duration duration) {
  return std::chrono::duration<double>(duration).count();
}

}  // namespace dunlin::api
