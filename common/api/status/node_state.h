#pragma once

#include <string_view>

#include "common/node/peer_state.h"

namespace dunlin::api {

std::string_view name_of(Role role);
std::string_view name_of(replication::PeerState state);
// Returns the class whose scope includes the node, or "".
std::string class_of(const replication::NodeStatus& node);
// Returns the rest of the node's capability that begins with `prefix`, if it has one.
std::optional<std::string> capability_after(const replication::NodeStatus& node,
                                            std::string_view prefix);
// Says how the connection of an offline node has ended. Only agents announce a clean stop, and only
// while they are connected.
enum class Departure { unknown, stopped, lost };
Departure departure_of(const replication::NodeStatus& node);

using node::is_awaited;
using node::is_away;
using node::is_in_touch;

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
