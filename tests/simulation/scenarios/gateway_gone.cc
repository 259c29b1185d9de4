// One of two gateways is down for half a day. The agents continue with the other one and are never
// blocked. After its return, the first gateway gets everything, and the fleet becomes quiet.
#include "tests/simulation/run.h"

namespace dunlin::simulation {
namespace {

using std::chrono::hours;
using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

RunResult gateway_gone(const RunOptions& options) {
  ClusterOptions fleet = random_options(options.seed);
  fleet.light = true;
  fleet.gateways = 2;
  fleet.agents = 20;
  fleet.trace = options.trace;
  Cluster cluster(fleet);
  cluster.append_randomly(minutes(2), 10, hours(13));
  cluster.run_for(minutes(10));
  cluster.crash_for(1, hours(12), SimNode::Death::power);
  cluster.run_for(hours(13));
  Problems problems = settle(cluster, {.crashes = false, .settles_within = minutes(5)});
  const Problems budgets = check_budgets(cluster);
  problems.insert(problems.end(), budgets.begin(), budgets.end());
  // An idle agent backs off to one report in five minutes.
  const auto sent = [&] { return cluster.audit().sent_messages(cluster.first_agent()); };
  const std::uint64_t before = sent();
  cluster.run_for(hours(1));
  if (const std::uint64_t idle = sent() - before; idle > 30)
    problems.push_back("an idle agent sent " + std::to_string(idle) + " messages in an hour");
  return finish(cluster, std::move(problems));
}

const Register kGatewayGone{
    {"gateway_gone", "one of two gateways is away for half a day", gateway_gone}};

}  // namespace
}  // namespace dunlin::simulation
