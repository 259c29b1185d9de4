#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "dunlin/interest.h"

namespace dunlin::replication {

// The logs of the nodes with this name, in any cell: all tracks or one. Track 0 always belongs to
// them, because the other tracks need it.
struct Followed {
  std::string node;
  std::optional<Track> track = {};
  bool operator==(const Followed&) const = default;

  bool covers(Track other) const { return !track || other == kControlTrack || other == *track; }
};

// In a Follow, this name stands for all nodes whose tables track the agent wants.
inline constexpr std::string_view kEveryNode = "*";
inline bool is_for_tables(const Followed& each) {
  return each.node == kEveryNode && each.track == kTablesTrack;
}

// Returns whether one of `follows` includes this track of a node of that name.
inline bool covers(const std::vector<Followed>& follows, std::string_view node, Track track) {
  return std::ranges::any_of(
      follows, [&](const Followed& each) { return each.node == node && each.covers(track); });
}

// The logs of other nodes that an agent keeps. Gateways keep all logs.
struct Interest {
  using Scope = InterestScope;
  Scope scope = Scope::own;
  std::vector<Followed> follows = {};  // at most kFollowsMax, with one for the tables
  bool tables = false;                 // also the tables tracks of all nodes

  // Returns whether the agent is a keeper. An agent that keeps only tables is not one.
  bool any() const { return scope != Scope::own || !follows.empty(); }
  bool keeps_cell() const { return scope != Scope::own; }
  // Returns whether the agent may keep logs of nodes in other cells.
  bool beyond_cell() const { return scope == Scope::fleet || !follows.empty(); }
};

}  // namespace dunlin::replication
