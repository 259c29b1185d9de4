#pragma once

#include <deque>
#include <set>

#include "tests/simulation/run.h"
#include "tests/simulation/tables/random_sql.h"
#include "tests/simulation/tables/sim_tables.h"

namespace dunlin::simulation {

// A fleet in which every node replicates tables. Nodes write to tables with random schemas, and to
// three tables with predictable contents. `counts` holds counters and a maximum. In `items`, a
// deleted key is never reinserted. Each row of `notes` gets a generated id.
class TableFleet {
 public:
  // The seed chooses cells, gateways, clocks, rights and the faults of the network. `adjust` may
  // change that choice. With `roles`, certificates always decide the rights.
  explicit TableFleet(const RunOptions& options,
                      const std::function<void(ClusterOptions&)>& adjust = {}, bool roles = false);

  Cluster& cluster() { return cluster_; }
  SimTables& tables(std::size_t node);
  // Runs the fleet for `length` while random nodes write at intervals that average `mean`. With
  // `kills`, a node sometimes dies within milliseconds of a write.
  void use(Duration mean, Duration length, bool kills = false);
  void write_randomly(std::size_t node);
  // Runs a write or a definition until it is durable. Returns why it was refused, or "".
  std::string write_now(std::size_t node, const std::string& sql);
  // Runs the fleet until all nodes have the same tables. Returns false after an hour.
  bool converge();
  // Returns a node's tables as text. Leaves out the built-in tables.
  std::string rows_of(std::size_t node);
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
  void count(SimTables& tables);
  bool agree();

  Cluster cluster_;
  const bool roles_;
  RandomSql sql_{cluster_.random(), false};
  std::deque<SimTables> tables_;
  std::map<std::string, Range> counts_;
  Range maximum_, notes_;
  std::uint64_t items_ = 0;
  std::string deleted_ = "-1";  // comma-separated keys of the rows deleted from the table `items`
};

}  // namespace dunlin::simulation
