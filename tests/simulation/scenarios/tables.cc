// Tests replicated tables under faults. TableFleet checks the invariants.
#include "tests/simulation/tables/table_fleet.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

RunResult tables_in_chaos(const RunOptions& options) {
  TableFleet fleet(options);
  fleet.cluster().cause_chaos({.mean = 1h, .away_max = 3h}, 48h);
  fleet.use(3min, 52h, true);
  return fleet.finish();
}

// Lets an agent write while it is cut off.
void write_offline(TableFleet& fleet, std::size_t agent, std::uint64_t writes) {
  fleet.cluster().bus().partition(fleet.cluster().node(agent).client_id());
  fleet.cluster().start(agent);
  for (; writes > 0; --writes) fleet.write_randomly(agent), fleet.cluster().run_for(1s);
}

RunResult tables_restored(const RunOptions& options) {
  TableFleet fleet(options);
  Cluster& cluster = fleet.cluster();
  for (const std::size_t node : {cluster.first_agent(), Cluster::kGateway}) {
    fleet.use(1s, 100s);
    fleet.check("before a backup");
    cluster.crash(node);
    const std::any backup = cluster.node(node).backup();
    cluster.start(node);
    fleet.use(1s, cluster.random().below(2) == 0 ? 30s : 400s);
    fleet.check("after a backup");
    cluster.restore(node, backup);
    write_offline(fleet, node, cluster.random().below(100));
    cluster.partition_for(node, 1s);
    fleet.use(1s, 300s, true);
    fleet.check("after a restore");
    cluster.reflash(node);
    fleet.check("after a reflash");
  }
  for (std::size_t gateway = 0; gateway < cluster.gateways(); ++gateway) cluster.reflash(gateway);
  fleet.check("after the loss of all gateways");
  return fleet.finish();
}

RunResult tables_cloned(const RunOptions& options) {
  TableFleet fleet(options);
  Cluster& cluster = fleet.cluster();
  const std::size_t agent = cluster.first_agent();
  fleet.use(1s, 200s);
  fleet.check("before the copy");
  cluster.crash(agent);
  for (const std::size_t twin : {agent, cluster.clone(agent)}) {
    if (cluster.random().below(2) == 0) cluster.start(twin), cluster.run_for(5s);
    write_offline(fleet, twin, cluster.random().below(40));
    cluster.partition_for(twin, 1s);
  }
  fleet.use(1s, 700s);
  return fleet.finish();
}

RunResult tables_after_a_year(const RunOptions& options) {
  TableFleet fleet(options);
  Cluster& cluster = fleet.cluster();
  const std::size_t agent = cluster.first_agent();
  fleet.use(1s, 300s);
  cluster.abandon(agent);
  fleet.use(1s, 600s);
  // Skip a year with all nodes stopped, to avoid simulating a year of idle traffic.
  for (std::size_t node = 0; node < cluster.size(); ++node) cluster.crash(node);
  cluster.run_for(std::chrono::days(365));
  cluster.heal();
  write_offline(fleet, agent, 60);  // changes rows that others deleted long ago
  cluster.bring_back(agent);
  cluster.partition_for(agent, 1s);
  RunResult result = fleet.finish();
  result.node_hours -= static_cast<double>(cluster.size()) * 365 * 24;
  return result;
}

const Register kTableScenarios[] = {
    Register(
        {"tables_in_chaos", "nodes write to tables between kills and partitions", tables_in_chaos}),
    Register({"tables_restored", "nodes with tables get an old database, or an empty one",
              tables_restored}),
    Register({"tables_cloned", "two machines with one key write to tables", tables_cloned}),
    Register(
        {"tables_after_a_year", "an agent returns with rows of a year ago", tables_after_a_year})};

}  // namespace
}  // namespace dunlin::simulation
