// A compromised gateway acknowledges entries that it lacks and lies about other nodes, until it is
// revoked. Agents also require Acks from honest gateways, so no reading is lost and no node stalls.
#include "tests/simulation/hostile_node.h"
#include "tests/simulation/run.h"

namespace dunlin::simulation {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

RunResult hostile_gateway(const RunOptions& options) {
  ClusterOptions fleet = random_options(options.seed);
  fleet.trace = options.trace;
  fleet.gateways = 1 + options.seed % 2;
  Cluster cluster(fleet);
  HostileNode gateway(cluster, Role::gateway, options.seed);
  cluster.append_randomly(milliseconds(200), 20, minutes(3));
  // Attack for 150 s. An agent reacts to a gateway's claims about its old logs only after a delay,
  // and the attack must outlast that delay.
  gateway.act_for(3000, milliseconds(50));
  cluster.run_for(seconds(160));
  // Send the revocation repeatedly. This stands in for a message that the broker retains.
  for (int n = 0; n < 20; ++n)
    cluster.after(seconds(n), [&] { revoke(cluster, {{gateway.id(), {}}}); });
  gateway.act_for(200, milliseconds(50));
  cluster.run_for(seconds(30));
  Problems problems = settle(cluster, {.forks = true, .settles_within = minutes(2)});
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    if (!cluster.node(i).replica().revoked(gateway.id()))
      problems.push_back("node " + std::to_string(i) + " does not know who was revoked");
  }
  // Wipe an agent's database, so that it starts new logs. Gateways limit the number of logs per
  // node, and the attack must not have used up that quota.
  cluster.reflash(cluster.first_agent());
  cluster.append_randomly(milliseconds(200), 20, seconds(5));
  cluster.run_for(seconds(10));
  const Problems more = settle(cluster, {.forks = true, .settles_within = minutes(2)});
  problems.insert(problems.end(), more.begin(), more.end());
  gateway.look(problems);
  return finish(cluster, std::move(problems));
}

const Register kHostileGateway{
    {"hostile_gateway", "a gateway's key in hostile hands", hostile_gateway}};

}  // namespace
}  // namespace dunlin::simulation
