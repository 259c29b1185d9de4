// An attacker has an agent's key. The other nodes neither lose nor duplicate readings, and converge
// after the attack, even if they restart or are reflashed.
#include "tests/simulation/hostile_node.h"
#include "tests/simulation/run.h"

namespace dunlin::simulation {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

RunResult hostile_member(const RunOptions& options) {
  ClusterOptions fleet = random_options(options.seed);
  fleet.trace = options.trace;
  fleet.gateways = 1 + options.seed % 2;
  Cluster cluster(fleet);
  HostileNode member(cluster, Role::agent, options.seed);
  cluster.append_randomly(milliseconds(200), 20, seconds(30));
  member.act_for(1500, milliseconds(20));
  cluster.run_for(seconds(32));
  // Restart all nodes, because damage from the attack may only show at the next start.
  for (std::size_t i = 0; i < cluster.size(); ++i) cluster.crash_for(i, seconds(1));
  cluster.run_for(seconds(5));
  Problems problems = settle(cluster, {.forks = true, .settles_within = minutes(1)});
  cluster.reflash(cluster.first_agent());
  cluster.append_randomly(milliseconds(200), 20, seconds(5));
  cluster.run_for(seconds(10));
  const Problems more = settle(cluster, {.forks = true, .settles_within = minutes(1)});
  problems.insert(problems.end(), more.begin(), more.end());
  member.look(problems);
  return finish(cluster, std::move(problems));
}

const Register kHostileMember{
    {"hostile_member", "an agent's key in hostile hands", hostile_member}};

}  // namespace
}  // namespace dunlin::simulation
