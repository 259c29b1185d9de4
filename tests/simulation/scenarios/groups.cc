// Tests groups of peers, which have links in pairs and no broker. TableFleet checks the tables.
#include "tests/simulation/tables/table_fleet.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t kPeers = 5;

void as_group(ClusterOptions& options) {
  options.group = true;
  options.gateways = kPeers;
  options.agents = 0;
  options.cell_size = 0;
}

// Lets each pair of peers have a link if `linked` says so.
void set_links(Cluster& cluster, const std::function<bool(std::size_t, std::size_t)>& linked) {
  for (std::size_t a = 0; a < cluster.size(); ++a) {
    for (std::size_t b = a + 1; b < cluster.size(); ++b)
      cluster.bus().set_reachable(cluster.node(a).client_id(), cluster.node(b).client_id(),
                                  linked(a, b));
  }
}

bool in_a_line(std::size_t a, std::size_t b) {
  return b == a + 1;
}

// Checks that all peers have the same readings, each once and unchanged. These must include each
// reading that a peer has reported as durable.
void check_readings(Cluster& cluster) {
  const std::map<std::uint64_t, Reading> appended = all_readings(cluster);
  std::set<std::set<std::uint64_t>> kinds;
  for (std::size_t peer = 0; peer < cluster.size(); ++peer) {
    const Holdings held = read_holdings(cluster.node(peer), appended);
    const std::string name = cluster.node(peer).client_id();
    for (const std::string& problem : held.problems) cluster.on_problem(name + ": " + problem);
    std::set<std::uint64_t> ids;
    for (const auto& [id, found] : held.readings) {
      ids.insert(id);
      if (!found.difference.empty()) cluster.on_problem(name + ": " + found.difference);
    }
    for (std::size_t author = 0; author < cluster.size(); ++author) {
      if (!std::ranges::includes(ids, cluster.node(author).ledger().promised()))
        cluster.on_problem(name + " lacks readings of " + cluster.node(author).client_id());
    }
    for (const auto& [log, each] : held.logs) {
      if (log.track == kManagementTrack && log.node != cluster.node(peer).id())
        cluster.on_problem(name + " has the settings of another peer");
    }
    kinds.insert(std::move(ids));
  }
  if (kinds.size() != 1 || kinds.begin()->empty()) cluster.on_problem("the readings differ");
}

RunResult finish_group(TableFleet& fleet) {
  fleet.check("before the end");
  fleet.cluster().run_for(10min);
  check_readings(fleet.cluster());
  return fleet.finish();
}

RunResult group_in_chaos(const RunOptions& options) {
  TableFleet fleet(options, as_group);
  Cluster& cluster = fleet.cluster();
  cluster.cause_chaos({.mean = 2min, .away_max = 10min}, 2h);
  cluster.append_randomly(1min, 20, 2h);
  for (int round = 0; round < 12; ++round) {
    set_links(cluster, [&](auto, auto) { return cluster.random().below(3) == 0; });
    fleet.use(10s, 10min, true);
  }
  set_links(cluster, in_a_line);
  return finish_group(fleet);
}

// Only two peers have a link at any time, and the first never meets the last.
RunResult group_by_hand(const RunOptions& options) {
  TableFleet fleet(options, as_group);
  Cluster& cluster = fleet.cluster();
  set_links(cluster, [](auto, auto) { return false; });
  cluster.append_randomly(20s, 20, 10min);
  fleet.use(1s, 11min);
  const auto meet = [&](std::size_t first) {
    set_links(cluster, [&](auto a, auto b) { return a == first && b == first + 1; });
    cluster.run_for(cluster.options().link.loss > 0 ? 20min : 10s);
  };
  for (std::size_t first = 0; first + 1 < kPeers; ++first) meet(first);
  for (std::size_t first = kPeers - 2; first-- > 0;) meet(first);
  set_links(cluster, [](auto, auto) { return false; });
  if (!fleet.converge()) cluster.on_problem("the meetings have not carried all changes");
  check_readings(cluster);
  set_links(cluster, in_a_line);
  return fleet.finish();
}

// Each change reaches the other end of a line within a second, long before a periodic comparison.
RunResult group_in_a_line(const RunOptions& options) {
  TableFleet fleet(options, [](ClusterOptions& cluster) {
    as_group(cluster);
    cluster.link.loss = 0;
  });
  Cluster& cluster = fleet.cluster();
  set_links(cluster, in_a_line);
  for (int n = 1; n <= 20; ++n) {
    cluster.run_for(Duration(cluster.random().below(600'000'000)));
    const std::size_t writer = n % 2 == 0 ? 0 : kPeers - 1;
    fleet.write_now(writer, "INSERT INTO items VALUES(-1 - " + std::to_string(n) + ", 0)");
    cluster.run_for(1s);
    if (fleet.rows_of(kPeers - 1 - writer) != fleet.rows_of(writer))
      cluster.on_problem("change " + std::to_string(n) + " has not crossed the line in a second");
    if (cluster.node(writer).replica().peers_up_to_date() != 1)
      cluster.on_problem("the writer does not know that its one neighbour has the change");
  }
  return finish(cluster, cluster.problems());
}

// Gives a peer a backup back, after it has written on. If it notices that, it writes without links.
void restore_and_write(TableFleet& fleet, std::size_t peer, bool unnoticed) {
  Cluster& cluster = fleet.cluster();
  cluster.crash(peer);
  const std::any backup = cluster.node(peer).backup();
  cluster.node(peer).options().replica.origin.untouched = true;
  cluster.start(peer);
  cluster.append_randomly(5s, 20, 50s);
  fleet.use(1s, 60s);
  fleet.check("after a backup");
  cluster.run_for(10min);
  cluster.restore(peer, backup);
  cluster.node(peer).options().replica.origin.untouched = unnoticed;
  cluster.bus().partition(cluster.node(peer).client_id());
  cluster.start(peer);
  for (int writes = unnoticed ? 0 : 40; writes > 0; --writes) {
    fleet.write_randomly(peer);
    (void)cluster.node(peer).append(5);
    cluster.run_for(1s);
  }
  cluster.partition_for(peer, 1s);
  cluster.run_for(10s);
}

RunResult group_restored(const RunOptions& options) {
  TableFleet fleet(options, [](ClusterOptions& cluster) {
    as_group(cluster);
    cluster.link.loss = 0;
  });
  Cluster& cluster = fleet.cluster();
  set_links(cluster, in_a_line);
  fleet.use(1s, 100s);
  fleet.check("before the backups");
  // The second restore is that of a snapshot with memory. A neighbour reveals it before any write.
  for (const bool unnoticed : {false, true}) {
    restore_and_write(fleet, cluster.random().below(kPeers), unnoticed);
    fleet.use(1s, 100s);
    fleet.check("after a restore");
  }
  return finish_group(fleet);
}

// The others free their logs while a peer is away, and it catches up from their snapshots.
RunResult group_with_an_absent_peer(const RunOptions& options) {
  TableFleet fleet(options, as_group);
  Cluster& cluster = fleet.cluster();
  fleet.use(1s, 100s);
  cluster.abandon(1);
  const auto entries_held = [&] {
    const LogId log{cluster.node(0).id(), cluster.node(0).replica().epoch(), kTablesTrack};
    const auto contents = cluster.node(2).contents();
    return std::ranges::find(contents->logs, log, &LogState::id)->held().count();
  };
  for (int n = 0; n < 1000; ++n)
    fleet.write_now(0, "REPLACE INTO items VALUES(-2, " + std::to_string(n) + ")");
  fleet.check("while a peer is away");
  if (entries_held() > 500) cluster.on_problem("an absent peer keeps the others from freeing logs");
  cluster.bring_back(1);
  return fleet.finish();
}

const Register registered[] = {
    Register({"group_in_chaos", "peers write between kills and changing links", group_in_chaos}),
    Register({"group_by_hand", "peers meet in pairs, and carry the changes on", group_by_hand}),
    Register({"group_in_a_line", "changes cross four links at once", group_in_a_line}),
    Register({"group_restored", "peers get an old folder back, and write on", group_restored}),
    Register({"group_with_an_absent_peer", "a peer misses a thousand changes",
              group_with_an_absent_peer})};

}  // namespace
}  // namespace dunlin::simulation
