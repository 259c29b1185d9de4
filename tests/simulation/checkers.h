#pragma once

#include <map>
#include <string>
#include <vector>

#include "tests/simulation/cluster.h"

namespace dunlin::simulation {

using Problems = std::vector<std::string>;

// The content of a database, decoded from its stored segments.
struct Holdings {
  struct Log {
    LogState state;
    std::map<Seq, Hash> entries;
    std::map<Seq, std::uint64_t> readings;  // number of readings in each entry
  };
  struct Found {
    LogId log;
    Seq seq = 0;
    std::string difference;  // how the stored reading differs from the appended one
  };
  std::map<LogId, Log> logs;
  std::map<std::uint64_t, Found> readings;  // keyed by the reading's id
  Problems problems;  // doubled entries, broken chains and undecodable segments
};
Holdings read_holdings(SimNode& node, const std::map<std::uint64_t, Reading>& appended);
// Returns all readings that were appended to agents, by id.
std::map<std::uint64_t, Reading> all_readings(Cluster& cluster);

// Returns whether every replica of each agent's current logs is complete, apart from entries
// declared lost.
bool converged(Cluster& cluster);

struct Expectations {
  bool losses = false;  // agents may have declared some readings lost
  bool crashes = true;  // readings that were never reported as durable may be missing or present
  bool forks = false;   // one sequence number may have two entries; the nodes must notice that
  Duration settles_within = std::chrono::minutes(20);
};
// Checks a converged cluster:
// - Each durable reading is on all of its replicas, once and unchanged, or is declared lost.
// - No node has a reading that was never appended.
// - Nodes agree on the state of each log, and have detected any forks.
// - Size limits and message budgets were respected.
Problems check_convergence(Cluster& cluster, Expectations expected);

// Checks that no log has forked into two conflicting versions. If the test expects forks, checks
// instead that a gateway or one of the writers has detected them.
Problems check_forks(Cluster& cluster, bool expected);
// Checks the message count against a budget based on the run's entries, duration and faults. Do not
// use it with an attacker, whose messages provoke extra replies.
Problems check_budgets(Cluster& cluster);

}  // namespace dunlin::simulation
