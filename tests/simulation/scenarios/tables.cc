// Tests replicated tables under faults. TableFleet checks the invariants.
#include "tests/simulation/hostile_node.h"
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
  for (; writes > 0; --writes) {
    fleet.write_randomly(agent);
    fleet.cluster().run_for(1s);
  }
}

RunResult tables_restored(const RunOptions& options) {
  TableFleet fleet(options);
  Cluster& cluster = fleet.cluster();
  for (const std::size_t node : {cluster.first_agent(), Cluster::kGateway}) {
    fleet.use(1s, 100s);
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
    if (cluster.random().below(2) == 0) {
      cluster.start(twin);
      cluster.run_for(5s);
    }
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

void in_one_cell(ClusterOptions& options) {
  options.cell_size = options.gateways_per_cell = 0;
}

// Returns the revocation that `dunlin device revoke` would make from the first gateway's status.
Revoke revocation_of(Cluster& cluster, const NodeId& node) {
  Revoke revocation{node, {}};
  for (const auto& status : cluster.gateway().replica().status(cluster.gateway().moment())) {
    for (const replication::LogStatus& log : status.logs) {
      if (status.node != node || log.proven == 0) continue;
      revocation.ends.push_back({log.log.epoch, log.log.track, log.proven, log.proven_hash});
    }
  }
  return revocation;
}

RunResult tables_revoked(const RunOptions& options) {
  TableFleet fleet(options, in_one_cell, true);
  Cluster& cluster = fleet.cluster();
  const std::size_t gateway = 1, agent = cluster.first_agent();
  for (int starts = 0; starts < 4; ++starts) {
    fleet.use(1s, 80s);
    cluster.crash_for(gateway, 1s);
  }
  fleet.check("before the revocations");
  const std::string before = fleet.rows_of(Cluster::kGateway);
  std::vector<Revoke> revocations;
  for (const std::size_t node : {gateway, agent}) {
    revocations.push_back(revocation_of(cluster, cluster.node(node).id()));
    // The node writes on until the revocation arrives. None of that may count afterwards.
    fleet.tables(node).compacts = false;
    for (std::uint64_t left = cluster.random().below(3) * 20; left > 0; --left)
      fleet.write_now(node, "UPDATE counts SET n = n + 1");
    cluster.run_for(10min);
    cluster.abandon(node);
  }
  revoke(cluster, revocations);
  cluster.run_for(1min);
  fleet.check("after the revocations");
  for (const std::size_t newcomer : {agent + 1, Cluster::kGateway}) {
    cluster.reflash(newcomer);
    fleet.check("with a node that joined after the revocations");
    if (fleet.rows_of(newcomer) != before) cluster.on_problem("a revocation changed the tables");
  }
  return fleet.finish();
}

// Returns how many entries on track 2 the node `at` stores of the logs that `counts` accepts.
std::uint64_t entries_held(Cluster& cluster, std::size_t at,
                           const std::function<bool(const LogId&)>& counts) {
  std::uint64_t held = 0;
  const Result<SimStore::Contents> contents = cluster.node(at).contents();
  for (const LogState& log : contents->logs) {
    if (log.id().track == kTablesTrack && counts(log.id())) held += log.held().count();
  }
  return held;
}

// Nodes write in many short epochs, and one is revoked. Snapshots must replace all these logs.
RunResult tables_bounded(const RunOptions& options) {
  TableFleet fleet(options, in_one_cell, true);
  Cluster& cluster = fleet.cluster();
  const std::size_t gateway = 1, retired = cluster.first_agent(), reflashed = retired + 1;
  constexpr std::uint64_t kEpochs = 8, kWrites = 20;
  const auto write = [&](std::size_t node, std::uint64_t times) {
    for (; times > 0; --times) {
      fleet.write_now(node, "REPLACE INTO kv VALUES('" + cluster.node(node).client_id() +
                                "', hex(zeroblob(50)) || " + std::to_string(times) + ")");
    }
  };
  fleet.use(1s, 60s);
  for (const std::size_t node : {gateway, retired, reflashed}) fleet.tables(node).compacts = false;
  for (std::uint64_t epoch = 0; epoch < kEpochs; ++epoch) {
    for (const std::size_t node : {gateway, retired, reflashed}) write(node, kWrites);
    fleet.use(1s, 10s);
    fleet.check("before a new epoch");
    cluster.crash(gateway);
    cluster.start(gateway);
    cluster.reflash(reflashed);
    fleet.check("in a new epoch");
  }
  const NodeId id = cluster.node(retired).id();
  const std::string before = fleet.tables(0).query("SELECT group_concat(key || value) FROM kv");
  cluster.abandon(retired);
  const Revoke first = revocation_of(cluster, id);
  revoke(cluster, {first});
  for (const std::size_t node : {gateway, reflashed}) fleet.tables(node).compacts = true;
  for (int round = 0; round < 5; ++round) {
    fleet.check("after the revocation");
    // A simulated node pauses its snapshot at random, and goes on only when it gets work.
    for (int turn = 0; turn < 20; ++turn, cluster.run_for(1s)) {
      for (const std::size_t node : {Cluster::kGateway, gateway, reflashed})
        fleet.tables(node).work();
    }
  }
  for (const std::size_t newcomer : {cluster.size() - 1, Cluster::kGateway}) {
    cluster.reflash(newcomer);
    fleet.check("with a newcomer");
    if (fleet.tables(newcomer).query("SELECT group_concat(key || value) FROM kv") != before)
      cluster.on_problem("a newcomer lacks rows of a replaced log");
  }
  for (std::size_t at = 0; at < cluster.size(); ++at) {
    for (const std::size_t node : {gateway, retired, reflashed}) {
      if (cluster.gone(at)) continue;
      const NodeId author = cluster.node(node).id();
      const std::uint64_t held =
          entries_held(cluster, at, [&](const LogId& log) { return log.node == author; });
      if (held > kEpochs * kWrites / 2)
        cluster.on_problem(cluster.node(at).client_id() + " still has " + std::to_string(held) +
                           " entries of " + cluster.node(node).client_id());
    }
  }
  // A later revocation that leaves nothing valid also takes back what the snapshots have of it.
  const std::string row =
      "SELECT count(*) FROM kv WHERE key = '" + cluster.node(retired).client_id() + "'";
  revoke(cluster, {first}, {{id, {}}});
  cluster.run_for(15min);
  for (const std::size_t at : {Cluster::kGateway, gateway, reflashed}) {
    // work() may begin a snapshot, and then waits for the disk.
    bool idle = false;
    for (int tries = 0; tries < 100 && !(idle = fleet.tables(at).work()); ++tries)
      cluster.run_for(1s);
    if (!idle || fleet.tables(at).query(row) != "0")
      cluster.on_problem("an invalid row stays on " + cluster.node(at).client_id());
  }
  return finish(cluster, cluster.problems());
}

// The only copy of some changes moves from a gateway to a reflashed agent, and on to a new gateway.
RunResult tables_handed_on(const RunOptions& options) {
  TableFleet fleet(options, [](ClusterOptions& cluster) {
    in_one_cell(cluster);
    cluster.gateways = 1;
    cluster.agents = 2;
  });
  Cluster& cluster = fleet.cluster();
  const std::size_t agent = cluster.first_agent();
  cluster.abandon(agent + 1);
  fleet.use(1s, 900s);
  for (const std::size_t node : {agent, Cluster::kGateway, agent, Cluster::kGateway}) {
    fleet.check("before a reflash");
    cluster.reflash(node);
  }
  fleet.check("after the last reflash");
  cluster.bring_back(agent + 1);
  return fleet.finish();
}

// Nodes take turns, so the fleet has one history. Plain SQLite runs the same history.
RunResult tables_like_sqlite(const RunOptions& options) {
  TableFleet fleet(options);
  Cluster& cluster = fleet.cluster();
  Random& random = cluster.random();
  RandomSql sql(random, true);
  storage::Connection plain = *storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE);
  const auto run_plain = [&](const std::string& text) {
    const bool done = plain.execute(("BEGIN;" + text + ";COMMIT").c_str()).ok();
    if (!done) (void)plain.execute("ROLLBACK");
    return done;
  };
  run_plain(
      "CREATE TABLE counts(id, n, high); CREATE TABLE items(id, value); CREATE TABLE notes(id, "
      "text)");
  const auto expected = [&] {
    return dump_tables([&](const auto& q) { return *plain.query_text(q); });
  };
  for (int turn = 0; turn < 60 && cluster.problems().empty(); ++turn) {
    const std::size_t node = turn < 6 ? random.below(2) : random.below(cluster.size());
    if (random.below(3) == 0) cluster.crash(node);
    if (random.below(20) == 0) cluster.reflash(node);
    cluster.start(node);
    if (random.below(10) == 0) fleet.tables(node).delete_file();
    if (!fleet.converge()) cluster.on_problem("the nodes differ after a restart");
    for (int left = 12; left > 0; --left) {
      const bool defines = node < cluster.gateways() && random.below(turn < 6 ? 2 : 8) == 0;
      const std::string text = defines ? sql.definition() : sql.write();
      // Dunlin also takes a definition that exists already, which SQLite refuses.
      const bool accepted = run_plain(text);
      const std::string refusal = accepted || !defines ? fleet.write_now(node, text) : "exists";
      if (accepted != refusal.empty())
        cluster.on_problem("unlike SQLite: " + text + ": " + refusal);
    }
    if (fleet.rows_of(node) != expected())
      cluster.on_problem("a node has" + fleet.rows_of(node) + ", but SQLite has" + expected());
    // Wait for the writes that changed no value, too. converge() cannot see them.
    cluster.run_for(15min);
    if (!fleet.converge() || fleet.rows_of(0) != expected()) cluster.on_problem("the nodes differ");
  }
  return finish(cluster, cluster.problems());
}

// All clocks are right, so the last write to a key must win, whatever its author knew.
RunResult tables_last_write_wins(const RunOptions& options) {
  TableFleet fleet(options, [](ClusterOptions& cluster) { cluster.clocks = false; });
  Cluster& cluster = fleet.cluster();
  Random& random = cluster.random();
  for (std::size_t node = 0; node < cluster.size(); ++node)
    cluster.node(node).options().clock.battery = true;
  if (!fleet.converge()) cluster.on_problem("the nodes differ at the start");
  const std::string read[] = {"SELECT max(value) FROM kv", "SELECT max(value) FROM items"};
  std::string last[2];
  for (int round = 0; round < 30; ++round) {
    for (std::size_t node = 0; node < cluster.size(); ++node) cluster.partition_for(node, 1min);
    for (int left = 4; left > 0; --left) {
      const std::size_t node = random.below(cluster.size()), table = random.below(2);
      const bool erases = table == 0 && random.below(3) == 0;
      if (erases && fleet.tables(node).query(read[0]).empty()) continue;
      const std::uint64_t number = erases ? 0 : random.below(3);
      last[table] = number == 0 && (erases || table == 1) ? "" : std::to_string(number);
      const std::string row = std::string(table == 0 ? "kv VALUES('a', " : "items VALUES(1, ") +
                              (last[table].empty() ? "NULL)" : last[table] + ")");
      const std::string put =
          random.below(2) == 0
              ? "REPLACE INTO " + row
              : "INSERT INTO " + row + " ON CONFLICT DO UPDATE SET value = excluded.value";
      fleet.write_now(node, erases ? "DELETE FROM kv" : put);
      cluster.run_for(1s);
    }
    cluster.run_for(30min);
    for (std::size_t node = 0; node < 2 * cluster.size(); ++node) {
      const std::string found = fleet.tables(node / 2).query(read[node % 2]);
      if (found != last[node % 2])
        cluster.on_problem(read[node % 2] + " gives '" + found + "', not '" + last[node % 2] + "'");
    }
  }
  return finish(cluster, cluster.problems());
}

// Nodes that are apart migrate, rename and write one table, so that these meet in every round.
RunResult tables_migrated(const RunOptions& options) {
  TableFleet fleet(options);
  Cluster& cluster = fleet.cluster();
  const auto draw = [&](std::uint64_t end) { return std::to_string(cluster.random().below(end)); };
  fleet.write_now(0, "CREATE TABLE m(k INTEGER PRIMARY KEY, v INTEGER, a TEXT)");
  if (!fleet.converge()) cluster.on_problem("the nodes differ at the start");
  for (int round = 1; round <= 5; ++round) {
    const std::string column = "f" + std::to_string(round);
    std::string migration = "MIGRATION " + std::to_string(round) + " 'fill'; ALTER TABLE m ADD " +
                            column + " INTEGER; UPDATE m SET " + column + " = 2 * v + k;";
    if (round > 2) migration += "ALTER TABLE m DROP f" + std::to_string(round - 2);
    for (std::size_t node = 0; node < cluster.size(); ++node) cluster.partition_for(node, 1min);
    for (int left = 30; left > 0; --left) {
      const std::size_t node = cluster.random().below(cluster.size());
      const std::string key = draw(12), value = draw(100);
      const std::string third =
          fleet.tables(node).query("SELECT name FROM pragma_table_info('m') WHERE cid = 2");
      const std::string choices[] = {migration, "ALTER TABLE m RENAME " + third + " TO a" + value,
                                     "INSERT INTO m(k, v) VALUES(" + key + ", " + value + ")",
                                     "UPDATE m SET v = " + value + " WHERE k = " + key,
                                     "DELETE FROM m WHERE k = " + key};
      fleet.write_now(node, choices[cluster.random().below(std::size(choices))]);
      cluster.run_for(1s);
    }
    fleet.check("after a round of migrations");
  }
  cluster.reflash(cluster.size() - 1);
  fleet.check("with a newcomer");
  return finish(cluster, cluster.problems());
}

const Register kTableScenarios[] = {
    Register({"tables_migrated", "nodes that are apart migrate, rename and write one table",
              tables_migrated}),
    Register(
        {"tables_revoked", "nodes join after the authors of tables were revoked", tables_revoked}),
    Register({"tables_bounded", "snapshots replace the logs of former epochs and revoked nodes",
              tables_bounded}),
    Register({"tables_handed_on", "a gateway and its only agent lose their databases in turn",
              tables_handed_on}),
    Register({"tables_like_sqlite", "nodes take turns, and must end like plain SQLite",
              tables_like_sqlite}),
    Register({"tables_last_write_wins", "nodes that are apart put the same keys",
              tables_last_write_wins}),
    Register(
        {"tables_in_chaos", "nodes write to tables between kills and partitions", tables_in_chaos}),
    Register({"tables_restored", "nodes with tables get an old database, or an empty one",
              tables_restored}),
    Register({"tables_cloned", "two machines with one key write to tables", tables_cloned}),
    Register(
        {"tables_after_a_year", "an agent returns with rows of a year ago", tables_after_a_year})};

}  // namespace
}  // namespace dunlin::simulation
