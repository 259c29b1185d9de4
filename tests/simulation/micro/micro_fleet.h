#pragma once

#include "tests/simulation/micro/micro_node.h"
#include "tests/simulation/run.h"

namespace dunlin::simulation {

// The seed chooses these options, and a scenario overrides those that it depends on.
struct MicroPlan {
  explicit MicroPlan(const RunOptions& run, std::size_t gateways = 1);
  ClusterOptions fleet;
  MicroOptions micro;
};

// A cluster with a microcontroller. Compares the other nodes with the readings that it took.
class MicroFleet {
 public:
  explicit MicroFleet(const MicroPlan& plan);

  void expect(bool holds, const std::string& otherwise);
  void expect_between(std::uint64_t value, std::uint64_t min, std::uint64_t max,
                      const std::string& what);
  // Returns the microcontroller's status at a running node.
  replication::NodeStatus status_at(std::size_t node);
  void disconnect();
  void reconnect();
  // Runs the cluster. Checks each minute that a single gateway does not understate the lag.
  void run_for(Duration length);
  // Ends all faults, and lets the fleet recover by itself. Then checks the traffic of an hour, and
  // the readings and the status at each gateway and mirror.
  RunResult settle();

  Cluster cluster;
  MicroNode micro;
  std::uint64_t lost_max = 0;         // readings that a gateway may count as lost
  std::uint64_t overcounted_max = 0;  // those of them that it has in another epoch
  bool gaps_remain = false;           // all copies of some acknowledged entries are destroyed
  std::set<std::size_t> erased;       // readings that may have vanished with their flash
  bool revoked = false;
  Duration time_error_max = std::chrono::milliseconds(100);

 private:
  struct Stored;
  Stored read(SimNode& node);
  void check_lag();
  void check_traffic();
  void check_readings(std::size_t node);
  void check_status(std::size_t gateway);

  bool was_complete_ = false;
};

}  // namespace dunlin::simulation
