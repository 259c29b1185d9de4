#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "dunlin/interest.h"

namespace dunlin::replication {

// An agent announces with these strings whose logs it stores: those of its own group of nodes,
// those of the whole fleet, or those of selected nodes.
inline constexpr std::string_view kKeepsCell = "keeps_cell";
inline constexpr std::string_view kKeepsFleet = "keeps_fleet";
inline constexpr std::string_view kFollows = "follows";

// Subscribes an agent to one or all tracks (parallel logs) of the nodes named `node`. The
// subscription always includes the metadata log, which holds a node's key and stream definitions.
struct Followed {
  std::string node;
  std::optional<Track> track = {};
  bool operator==(const Followed&) const = default;

  bool covers(Track other) const { return !track || other == kControlTrack || other == *track; }
};

// The wildcard node name with which an agent subscribes to the table changes of all nodes.
inline constexpr std::string_view kEveryNode = "*";
inline bool is_for_tables(const Followed& each) {
  return each.node == kEveryNode && each.track == kTablesTrack;
}

// Returns whether any of `follows` matches the given node name and track.
inline bool covers(const std::vector<Followed>& follows, std::string_view node, Track track) {
  return std::ranges::any_of(
      follows, [&](const Followed& each) { return each.node == node && each.covers(track); });
}

// Selects which logs of other nodes an agent replicates. Gateways always replicate all logs.
struct Interest {
  using Scope = InterestScope;
  Scope scope = Scope::own;
  // The agent's subscriptions to other nodes. At most kFollowsMax are allowed, or one fewer if the
  // agent also replicates the shared tables.
  std::vector<Followed> follows = {};
  bool tables = false;  // also replicate the table changes of all nodes

  // Returns whether the agent stores the readings of other nodes. Shared tables alone do not count.
  bool any() const { return scope != Scope::own || !follows.empty(); }
  bool keeps_cell() const { return scope != Scope::own; }
  // Returns whether the selection can include nodes outside the agent's cell (its group of nodes).
  bool beyond_cell() const { return scope == Scope::fleet || !follows.empty(); }
};

}  // namespace dunlin::replication
