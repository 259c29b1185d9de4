#include "common/api/node_state.h"

#include <algorithm>

namespace dunlin::api {

using node::NodeReport;
using replication::LogStatus;
using replication::NodeStatus;
using replication::PeerState;

std::string_view name_of(Role role) {
  return role == Role::gateway ? "gateway" : "agent";
}
std::string_view name_of(PeerState state) {
  switch (state) {
    case PeerState::up:
      return "up";
    case PeerState::stale:
      return "stale";
    case PeerState::asleep:
      return "asleep";
    case PeerState::remote:
      return "remote";
    case PeerState::down:
      break;
  }
  return "down";
}

Duration lag_of(const LogStatus& log, const Moment& now) {
  return log.behind_since ? std::max(Duration{}, now.mono - *log.behind_since) : Duration{};
}

bool is_awaited(const NodeStatus& node, const NodeReport& report) {
  return node.node != report.self && !node.authority && !node.revoked;
}

std::uint64_t reduced_readings_of(const NodeStatus& node) {
  std::uint64_t readings = 0;
  for (const LogStatus& log : node.logs) readings += log.reduced_readings;
  return readings;
}

Lag lag_of(const NodeStatus& node, const Moment& now) {
  Lag lag;
  for (const LogStatus& log : node.logs) {
    lag.entries += log.missing_entries;
    lag.age = std::max(lag.age, lag_of(log, now));
  }
  // While we refuse to store a node's new logs, we do not know how many of its entries we lack.
  // Report at least one, so that the node does not look up to date.
  if (node.turned_away) {
    lag.entries = std::max<std::uint64_t>(lag.entries, 1);
    lag.age = std::max(lag.age, now.mono - *node.turned_away);
  }
  return lag;
}

}  // namespace dunlin::api
