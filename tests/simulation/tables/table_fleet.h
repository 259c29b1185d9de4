#pragma once

#include <deque>
#include <set>

#include "tests/simulation/run.h"
#include "tests/simulation/tables/sim_tables.h"

namespace dunlin::simulation {

// A fleet in which every node replicates tables. Nodes write to tables with random schemas, and to
// two tables with predictable contents. `counts` holds counters and a maximum. In `items`, a
// deleted key is never reinserted.
class TableFleet {
 public:
  // The seed chooses cells, gateways, clocks and the faults of the network.
  explicit TableFleet(const RunOptions& options);

  Cluster& cluster() { return cluster_; }
  SimTables& tables(std::size_t node);
  // Runs the fleet for `length` while random nodes write at intervals that average `mean`. With
  // `kills`, a node sometimes dies within milliseconds of a write.
  void use(Duration mean, Duration length, bool kills = false);
  void write_randomly(std::size_t node);
  // Ends all faults. Then checks that all nodes have the same rows, that each acknowledged write
  // was applied exactly once, and that no deleted row has reappeared.
  void check(const std::string& when);
  // Ends the run with check(). Also checks that a new node gets the same rows, and that nodes have
  // deleted the log entries that snapshots replaced.
  RunResult finish();

 private:
  // A counter's bounds: the sum of acknowledged additions, and the sum of all attempted ones.
  struct Range {
    std::int64_t acknowledged = 0, begun = 0;
  };
  std::string draw(std::uint64_t end) { return std::to_string(cluster_.random().below(end)); }
  std::string random_definition();
  std::string random_statement();
  void count(SimTables& tables);
  std::string rows_of(std::size_t node);
  bool agree();

  Cluster cluster_;
  std::deque<SimTables> tables_;
  std::map<std::string, Range> counts_;
  Range maximum_;
  std::uint64_t items_ = 0;
  std::string deleted_ = "-1";  // comma-separated keys of the rows deleted from the table `items`
};

}  // namespace dunlin::simulation
