#pragma once

#include <optional>
#include <string>
#include <vector>

#include "tests/simulation/scale/fleet.h"

namespace dunlin::simulation {

// Measures how fast gossip spreads an entry whose initial broadcast was lost. The agents replicate
// each other's logs without a gateway. There are two cases:
//
// said    No agent receives the entry. Its author stays up and announces it in version vectors.
// handed  One agent receives the entry and its author dies. Only log digests reveal the entry.
//
// Counts gossip rounds from the entry's creation until every agent has stored it. A round is either
// the first digest broadcast in a gossip period, or a version vector broadcast by the author.
struct GossipPlan {
  std::size_t mirrors = 10;
  std::size_t entries = 10;  // how many entries to measure in each of the two cases
  Duration idle{std::chrono::minutes(30)};
  // Whether to also measure the initial exchange of logs, whose cost is quadratic in the number of
  // agents.
  bool meeting = true;
  std::uint64_t seed = 1;
};

struct GossipSpread {
  // How long each entry took to reach all agents: in gossip rounds, in seconds since its creation,
  // and in seconds since the first round (`spreading`).
  std::vector<double> rounds, seconds, spreading;
};

// Cost of the initial synchronisation, when all nodes connect at once with only their own logs.
struct GossipMeeting {
  double digests = 0, messages = 0;  // sent by an average agent
  double seconds = 0;                // time until all nodes have all logs
};

struct GossipRun {
  std::size_t mirrors = 0;
  std::optional<GossipMeeting> meeting;
  GossipSpread said, handed;
  FleetTraffic idle;  // traffic of an average agent in an idle hour
  std::vector<std::string> problems;
  double core_seconds = 0;
};
GossipRun run_gossip(const GossipPlan& plan);

}  // namespace dunlin::simulation
