// Measures how long a change of a table takes if a node connects at about the same time.
#include "tests/simulation/tables/table_fleet.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

constexpr Duration kStep = 20ms;

// Interrupts a node or the broker for a moment. Returns what happened.
std::string interrupt(Cluster& cluster, std::size_t node) {
  const Duration away(1 + cluster.random().below(2'000'000));
  const std::string name = cluster.node(node).client_id();
  switch (cluster.random().below(4)) {
    case 0:
      cluster.crash_for(node, away);
      return name + " restarts";
    case 1:
      cluster.partition_for(node, away);
      return name + " reconnects";
    case 2:
      cluster.reflash(node);
      cluster.crash_for(node, away);
      return name + " starts without a database";
    default:
      cluster.bus().stop_broker();
      cluster.after(away, [&cluster] { cluster.bus().start_broker(); });
      return "the broker restarts";
  }
}

// Drops a node's QoS 0 messages for a moment, like a broker that does not route them yet.
void lose_messages(Cluster& cluster, std::size_t node) {
  const std::string name = cluster.node(node).client_id();
  Faults faults = cluster.options().link;
  cluster.after(300ms, [&cluster, name, faults] { cluster.bus().set_faults(name, faults); });
  faults.loss = 1;
  faults.keeps_qos1 = true;
  cluster.bus().set_faults(name, faults);
}

// Interrupts a node, and lets any node write. Returns the time until all nodes have the change.
// The time counts from the write or from the last connect, whichever is later.
Duration time_of_change(TableFleet& fleet, const std::string& key, std::string& what) {
  Cluster& cluster = fleet.cluster();
  Random& random = cluster.random();
  const std::size_t nodes = cluster.size(), node = random.below(nodes);
  const std::size_t writer = random.below(nodes);
  std::map<std::size_t, std::uint64_t> hellos;  // of the nodes that have yet to connect
  what = interrupt(cluster, node);
  for (std::size_t each = 0; each < nodes; ++each) {
    if (each == node || what == "the broker restarts") hellos[each] = cluster.sent(each, "hello");
  }
  what += " while " + cluster.node(writer).client_id() + " writes";
  const Instant write_at = cluster.now() + Duration(random.below(4'000'000));
  Instant since = cluster.now();
  const bool lossy = random.below(2) == 0;
  bool written = false;
  for (std::size_t reached = 0; reached < nodes && cluster.now() < since + 10min;) {
    cluster.run_for(kStep);
    const auto connected = [&](const auto& each) {
      if (cluster.sent(each.first, "hello") == each.second) return false;
      if (lossy && each.first == node) lose_messages(cluster, node);
      return true;
    };
    if (std::erase_if(hellos, connected) > 0) since = cluster.now();
    if (!written && cluster.now() >= write_at) {
      written = true;
      fleet.write_now(writer, "INSERT INTO kv VALUES('" + key + "', 0)");
      since = cluster.now();
    }
    while (written && hellos.empty() && reached < nodes &&
           fleet.tables(reached).query("SELECT count(*) FROM kv WHERE key = '" + key + "'") == "1")
      ++reached;
  }
  return cluster.now() - since;
}

RunResult tables_while_connecting(const RunOptions& options) {
  TableFleet fleet(options, [](ClusterOptions& cluster) { cluster.link.loss = 0; });
  Cluster& cluster = fleet.cluster();
  Duration longest{};
  for (int round = 0; round < 40; ++round) {
    cluster.run_for(round % 4 == 0 ? 10min : 20s);
    std::string what;
    const Duration took = time_of_change(fleet, std::to_string(round), what);
    const std::string text = what + ": " + std::to_string(took / 1ms) + " ms";
    cluster.trace(text);
    if (took > 3s) cluster.on_problem(text);
    longest = std::max(longest, took);
  }
  RunResult result = finish(cluster, cluster.problems());
  result.about = "the slowest change took " + std::to_string(longest / 1ms) + " ms";
  return result;
}

const Register kScenario({"tables_while_connecting",
                          "a change reaches all nodes within 3 s while one of them connects",
                          tables_while_connecting});

}  // namespace
}  // namespace dunlin::simulation
