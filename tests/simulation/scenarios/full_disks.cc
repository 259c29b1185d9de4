// The agents' disks fill up during a broker outage, and space is freed later. Acknowledged readings
// survive, readings that do not fit are refused, and no database is damaged.
#include "tests/simulation/run.h"

namespace dunlin::simulation {
namespace {

using std::chrono::hours;
using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

RunResult full_disks(const RunOptions& options) {
  ClusterOptions fleet = random_options(options.seed);
  fleet.agents = 3;
  fleet.agent_disk.faults.bytes_max = 300'000;
  fleet.space_every = seconds(1);
  for (auto& policy : fleet.origin.tracks) policy.overflow = Overflow::refuse_new;
  fleet.trace = options.trace;
  Cluster cluster(fleet);
  cluster.run_for(seconds(3));
  cluster.stop_broker_for(minutes(2));
  cluster.append_randomly(milliseconds(100), 60, minutes(2));
  cluster.run_for(minutes(2) + seconds(10));
  cluster.heal();
  return finish(cluster, settle(cluster, {.settles_within = minutes(2)}));
}

const Register kFullDisks{{"full_disks", "no room on agents' disks for a while", full_disks}};

}  // namespace
}  // namespace dunlin::simulation
