#include "tests/simulation/tables/table_fleet.h"

#include <sstream>

#include "common/telemetry/log.h"

namespace dunlin::simulation {

namespace {

ClusterOptions table_fleet_options(const RunOptions& run) {
  Random random(run.seed ^ 0x7ab1e);
  ClusterOptions options{.seed = run.seed, .agents = 3, .gateways = 2};
  options.cell_size = random.below(3);
  options.gateways_per_cell = random.below(3);
  options.interest = [](std::size_t) { return replication::Interest{.tables = true}; };
  options.link.loss = random.below(2) == 0 ? 0 : 0.03;
  options.link.duplicate = 0.03;
  options.light = options.real_stores = options.clocks = true;
  options.trace = run.trace;
  return options;
}

}  // namespace

TableFleet::TableFleet(const RunOptions& options) : cluster_(table_fleet_options(options)) {
  log::set_level(log::Level::error);  // hides warnings about the expected table rebuilds
  cluster_.watch([this](std::size_t node, const auto& output) { tables(node).on_output(output); });
  // Set one node's clock to 2099. No clock needs setting back, because some agents boot in 1970.
  if (options.seed % 2 == 0) cluster_.node(3).jump_clock(std::chrono::days(74 * 365));
  for (const char* sql :
       {"CREATE TABLE counts(id TEXT PRIMARY KEY, n INTEGER COUNTER, high INTEGER MAX)",
        "CREATE TABLE items(id INTEGER PRIMARY KEY, value)"}) {
    if (!tables(0).work() || !tables(0).write(sql, [] {})) cluster_.on_problem(sql);
    cluster_.run_for(std::chrono::seconds(5));
  }
}

SimTables& TableFleet::tables(std::size_t node) {
  while (tables_.size() <= node) tables_.emplace_back(cluster_, tables_.size());
  return tables_[node];
}

// Partitioned nodes may independently create different tables and columns with the same names.
std::string TableFleet::random_definition() {
  constexpr const char* kTypes[] = {
      "", "TEXT", "INTEGER COUNTER", "INTEGER MAX", "INTEGER MIN", "INTEGER DEFAULT 7"};
  constexpr const char* kRules[] = {"", "", "MERGE versions", "MERGE gateways"};
  Random& random = cluster_.random();
  const std::string table = "t" + draw(3), column = " c" + draw(3) + " ";
  if (random.below(2) == 0)
    return "ALTER TABLE " + table + " ADD COLUMN" + column + kTypes[random.below(6)];
  return "CREATE TABLE " + table + "(id INTEGER PRIMARY KEY, c0) " + kRules[random.below(4)];
}

std::string TableFleet::random_statement() {
  const std::string table = "t" + draw(3), column = "c" + draw(3), key = draw(5), value = draw(99);
  switch (cluster_.random().below(6)) {
    case 0:
      return "DELETE FROM " + table + " WHERE id = " + key;
    case 1:
      return "UPDATE " + table + " SET " + column + " = " + value + " WHERE id <= " + key;
    case 2:
      return "INSERT INTO " + table + "(id) VALUES(" + key + ")";
    default:
      return "INSERT INTO " + table + "(id, " + column + ") VALUES(" + key + ", " + value +
             ") ON CONFLICT DO UPDATE SET " + column + " = " + value;
  }
}

void TableFleet::count(SimTables& tables) {
  const std::string key = "k" + draw(8), value = draw(1'000'000);
  const std::int64_t high = std::stoll(value);
  const auto acknowledged = [this, key, high] {
    counts_[key].acknowledged += 1;
    maximum_.acknowledged = std::max(maximum_.acknowledged, high);
  };
  if (!tables.write("INSERT INTO counts VALUES('" + key + "', 1, " + value +
                        ") ON CONFLICT DO UPDATE SET n = n + 1, high = " + value,
                    acknowledged))
    return;
  counts_[key].begun += 1;
  maximum_.begun = std::max(maximum_.begun, high);
}

void TableFleet::write_randomly(std::size_t node) {
  SimTables& own = tables(node);
  if (!own.work()) return;
  const std::uint64_t what = cluster_.random().below(100);
  const std::string item = draw(items_ + 1);
  if (what < 40) {
    count(own);
  } else if (what < 75) {
    own.write(random_statement(), [] {});
  } else if (what < 82) {
    own.write(random_definition(), [] {});
  } else if (what < 85) {
    own.write("INSERT INTO items VALUES(" + std::to_string(++items_) + ", 0)", [] {});
  } else if (what < 89) {
    own.write("DELETE FROM items WHERE id = " + item, [this, item] { deleted_ += "," + item; });
  } else if (what < 95) {
    own.write("UPDATE items SET value = " + draw(99), [] {});
  } else {
    own.check_feed();
  }
}

void TableFleet::use(Duration mean, Duration length, bool kills) {
  Random& random = cluster_.random();
  for (const Instant end = cluster_.now() + length; cluster_.now() < end;) {
    const std::size_t node = random.below(cluster_.size());
    write_randomly(node);
    if (kills && !cluster_.gone(node) && random.below(40) == 0) {
      cluster_.run_for(Duration(random.below(6000)));
      cluster_.crash_for(node, mean,
                         random.below(2) == 0 ? SimNode::Death::power : SimNode::Death::process);
    }
    cluster_.run_for(Duration(random.below(2 * static_cast<std::uint64_t>(mean.count()))));
  }
}

// Returns all tables of a node as text. Sorts the columns, whose order differs between nodes.
std::string TableFleet::rows_of(std::size_t node) {
  SimTables& own = tables(node);
  std::istringstream names(own.query(
      "SELECT group_concat(name, ' ') FROM (SELECT name FROM sqlite_schema WHERE type = 'table'"
      " AND name NOT GLOB 'dunlin_*' AND name NOT GLOB 'fleet_*'"
      " AND name NOT IN ('conflicts', 'kv') ORDER BY name)"));
  std::string all;
  for (std::string table; names >> table;) {
    const std::string columns = own.query(
        "SELECT group_concat(name) FROM (SELECT name FROM"
        " pragma_table_info('" +
        table + "') ORDER BY name)");
    all += " " + table + "(" + columns + ") " +
           own.query("SELECT group_concat(json_array(" + columns + ")) FROM " + table);
  }
  return all;
}

bool TableFleet::agree() {
  std::set<std::string> kinds;
  for (std::size_t node = 0; node < cluster_.size(); ++node) {
    if (cluster_.gone(node)) continue;
    // Wait up to 20 s for the node to become idle, because it may still be writing a snapshot.
    bool idle = false;
    for (int tries = 0; tries < 20 && !(idle = tables(node).work()); ++tries)
      cluster_.run_for(std::chrono::seconds(1));
    kinds.insert(idle ? rows_of(node) : "busy");
  }
  return kinds.size() == 1 && !kinds.contains("busy");
}

void TableFleet::check(const std::string& when) {
  cluster_.heal();
  // Allow several rounds, because nodes look for missing changes only every five minutes.
  for (int round = 0; round == 0 || !agree(); ++round) {
    if (round == 3) {
      for (std::size_t node = 0; node < cluster_.size(); ++node) {
        if (!cluster_.gone(node))
          cluster_.on_problem(when + ", " + cluster_.node(node).client_id() + " has" +
                              rows_of(node));
      }
      return;
    }
    cluster_.run_for(std::chrono::minutes(15));
  }
  // Checks that a counter includes all acknowledged writes and at most all attempted ones. Later
  // checks start from the value found.
  const auto expect = [&](const std::string& sql, Range& range) {
    const std::int64_t value = std::strtoll(tables(0).query(sql).c_str(), nullptr, 10);
    if (value < range.acknowledged || value > range.begun)
      cluster_.on_problem(when + ", " + sql + " gives " + std::to_string(value) + ", not " +
                          std::to_string(range.acknowledged) + " to " +
                          std::to_string(range.begun));
    range = {value, value};
  };
  for (auto& [key, range] : counts_)
    expect("SELECT sum(n) FROM counts WHERE id = '" + key + "'", range);
  expect("SELECT max(high) FROM counts", maximum_);
  Range none;
  expect("SELECT count(*) FROM items WHERE id IN (" + deleted_ + ")", none);
}

RunResult TableFleet::finish() {
  check("at the end");
  const std::size_t newcomer = cluster_.size() - 1;
  cluster_.reflash(newcomer);
  tables(0).delete_file();
  check("with a newcomer");
  std::uint64_t released = 0;
  for (std::size_t node = 0; node < cluster_.size(); ++node) {
    const Result<SimStore::Contents> contents = cluster_.node(node).contents();
    for (const LogState& log : contents->logs) {
      if (log.id().track != kTablesTrack) continue;
      released += log.released().count();
      if (!log.missing().empty())
        cluster_.on_problem(cluster_.node(node).client_id() + " has a gap in " +
                            log.id().to_string());
    }
  }
  if (released == 0) cluster_.on_problem("no node has deleted restated entries");
  return simulation::finish(cluster_, cluster_.problems());
}

}  // namespace dunlin::simulation
