#pragma once

#include <optional>
#include <string>
#include <vector>

#include "tests/simulation/scale/fleet.h"

namespace dunlin::simulation {

// Measures a cell without a gateway whose agents all keep its logs. How does an entry reach all of
// them if its push got lost? There are two kinds of entries:
//
// said    Nobody gets the push. The origin continues and announces the entry in its Vectors.
// handed  One keeper gets the push, and the origin dies at once. Only Digests announce the entry.
//
// A round is one message to all by which nodes compare: the first Digest of a period, or a Vector
// of the origin. Counts the rounds from the cut until the last keeper has stored the entry.
struct GossipPlan {
  std::size_t keepers = 10;
  std::size_t entries = 10;  // entries of each kind
  Duration idle{std::chrono::minutes(30)};
  // Whether to also measure the initial exchange of logs. Its cost is quadratic in `keepers`.
  bool meeting = true;
  std::uint64_t seed = 1;
};

struct GossipSpread {
  // How long each entry took to reach all agents: in gossip rounds, in seconds since its creation,
  // and in seconds since the first round (`spreading`).
  std::vector<double> rounds, seconds, spreading;
};

// All nodes meet for the first time at once. Each has a log that the others lack.
struct GossipMeeting {
  double digests = 0, messages = 0;  // sent by an average keeper
  double seconds = 0;                // until all nodes have everything
};

struct GossipRun {
  std::size_t keepers = 0;
  std::optional<GossipMeeting> meeting;
  GossipSpread said, handed;
  FleetTraffic idle;  // of an average keeper, in an idle hour
  std::vector<std::string> problems;
  double core_seconds = 0;
};
GossipRun run_gossip(const GossipPlan& plan);

}  // namespace dunlin::simulation
