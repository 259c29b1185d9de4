#include "common/api/status/node_state.h"

#include <algorithm>

#include "common/fleet/desired_state.h"

namespace dunlin::api {

using replication::LogStatus;
using replication::NodeStatus;
using replication::PeerState;

std::string_view name_of(Role role) {
  return role == Role::gateway ? "gateway" : role == Role::peer ? "peer" : "agent";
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
  if (!log.behind_since) return {};
  // An entry is at least as old as our knowledge of it, whatever the clocks say.
  const Duration age(log.complete_until == 0 ? 0 : now.utc - log.complete_until);
  return std::max({Duration{}, age, now.mono - *log.behind_since});
}

std::optional<std::string> capability_after(const NodeStatus& node, std::string_view prefix) {
  if (node.speaks == nullptr) return std::nullopt;
  for (const std::string& each : node.speaks->capabilities) {
    if (each.starts_with(prefix)) return each.substr(prefix.size());
  }
  return std::nullopt;
}

std::string class_of(const replication::NodeStatus& node) {
  if (node.certified_class) return *node.certified_class;
  return capability_after(node, fleet::kClassCapability).value_or("");
}

Departure departure_of(const NodeStatus& node) {
  if (capability_after(node, replication::kStopping)) return Departure::stopped;
  // We may have missed a clean stop if we have not heard the node since our own start.
  const bool would_say = node.role == Role::agent && node.last_live != 0 &&
                         !capability_after(node, replication::kSleeps) &&
                         capability_after(node, "dunlin/");
  return would_say ? Departure::lost : Departure::unknown;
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
  lag.staleness = node.authority ? lag.age : std::max(lag.age, node.unknown_for);
  return lag;
}

void include_in(Lag& worst, const NodeStatus& node, const Lag& lag) {
  const bool scheduled = node.silence_max > Duration() && !is_away(node);
  worst.entries = std::max(worst.entries, lag.entries);
  worst.age = std::max(worst.age, lag.age);
  worst.staleness = std::max(worst.staleness, scheduled ? lag.age : lag.staleness);
}

}  // namespace dunlin::api
