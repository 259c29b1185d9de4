// Somebody copies an agent's database and key to a second machine, and both machines continue. At
// least one of them begins new logs. A gateway reports the clone. Every gateway has each reading of
// both machines once.
#include "tests/simulation/run.h"

namespace dunlin::simulation {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

RunResult copied_database(const RunOptions& options) {
  ClusterOptions fleet = random_options(options.seed);
  fleet.gateways = 1 + options.seed % 2;
  fleet.trace = options.trace;
  Cluster cluster(fleet);
  const std::size_t original = cluster.first_agent();
  cluster.append_randomly(milliseconds(300), 20, seconds(20));
  cluster.run_for(seconds(21));
  cluster.crash(original);
  const std::size_t copy = cluster.clone(original);
  cluster.start(original);
  // Both machines use the same client id. So while one is connected, the other one is not.
  for (int n = 0; n < 16; ++n) {
    const std::size_t away = n % 2 == 0 ? original : copy;
    cluster.after(milliseconds(1500 * n),
                  [&cluster, away] { cluster.partition_for(away, milliseconds(1500)); });
  }
  cluster.append_randomly(milliseconds(300), 20, seconds(40));
  cluster.run_for(minutes(1));
  cluster.heal();
  Problems problems = settle(cluster, {.forks = true, .settles_within = minutes(3)});
  if (cluster.gateway().replica().stats().clones == 0)
    problems.push_back("nobody knows of the clone");
  return finish(cluster, std::move(problems));
}

const Register kCopiedDatabase{
    {"copied_database", "two machines with one key and one database", copied_database}};

}  // namespace
}  // namespace dunlin::simulation
