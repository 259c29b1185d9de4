#include "tests/simulation/tables/table_fleet.h"

#include "common/base/telemetry/log.h"

namespace dunlin::simulation {

namespace {

ClusterOptions table_fleet_options(const RunOptions& run,
                                   const std::function<void(ClusterOptions&)>& adjust) {
  Random random(run.seed ^ 0x7ab1e);
  ClusterOptions options{.seed = run.seed, .agents = 3, .gateways = 2};
  options.cell_size = random.below(3);
  options.gateways_per_cell = random.below(3);
  options.interest = [](std::size_t) { return replication::Interest{.tables = true}; };
  options.link.loss = random.below(2) == 0 ? 0 : 0.03;
  options.link.duplicate = 0.03;
  options.light = options.real_stores = options.clocks = true;
  options.trace = run.trace;
  if (adjust) adjust(options);
  return options;
}

}  // namespace

TableFleet::TableFleet(const RunOptions& options,
                       const std::function<void(ClusterOptions&)>& adjust, bool roles)
    : cluster_(table_fleet_options(options, adjust)),
      roles_(!cluster_.options().group && (roles || options.seed % 3 == 0)) {
  telemetry::set_level(
      telemetry::Level::error);  // hides warnings about the expected table rebuilds
  cluster_.watch([this](std::size_t node, const auto& output) { tables(node).on_output(output); });
  // Set one node's clock to 2099. No clock needs setting back, because some agents boot in 1970.
  if (options.seed % 2 == 0 && cluster_.options().clocks)
    cluster_.node(cluster_.size() - 2).jump_clock(std::chrono::days(74 * 365));
  for (const char* sql :
       {"CREATE TABLE counts(id TEXT PRIMARY KEY, n INTEGER COUNTER, high INTEGER MAX)",
        "CREATE TABLE items(id INTEGER PRIMARY KEY, value)",
        "CREATE TABLE notes(id INTEGER PRIMARY KEY, text)"}) {
    if (!tables(0).work() || !tables(0).write(sql, [] {})) cluster_.on_problem(sql);
    cluster_.run_for(std::chrono::seconds(5));
  }
}

SimTables& TableFleet::tables(std::size_t node) {
  while (tables_.size() <= node) tables_.emplace_back(cluster_, tables_.size(), roles_);
  return tables_[node];
}

std::string TableFleet::write_now(std::size_t node, const std::string& sql) {
  SimTables& own = tables(node);
  const auto durable = std::make_shared<bool>(false);
  // A node that begins a new epoch drops the write, which is then made again.
  for (int step = 0; step < 10'000; ++step) {
    const bool idle = own.work();
    if (*durable) return "";
    if (idle && !own.write(sql, [durable] { *durable = true; })) return own.refusal();
    cluster_.run_for(std::chrono::milliseconds(5));
  }
  cluster_.on_problem("a write does not end: " + sql);
  return "";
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
  if (what < 30) {
    count(own);
  } else if (what < 34) {
    const auto acknowledged = [this] { notes_.acknowledged += 1; };
    if (own.write("REPLACE INTO notes VALUES(NULL, 0)", acknowledged)) notes_.begun += 1;
  } else if (what < 37) {
    const std::string value = draw(3);
    own.write("REPLACE INTO fleet_settings(scope, key, value) VALUES('s', 'k', " + value + ")",
              [] {});
  } else if (what < 72) {
    own.write(sql_.write(), [] {});
  } else if (what < 82) {
    own.write(sql_.definition(), [] {});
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

std::string TableFleet::rows_of(std::size_t node) {
  return dump_tables(std::bind_front(&SimTables::query, &tables(node)));
}

bool TableFleet::converge() {
  for (Duration wait = std::chrono::milliseconds(200); !agree(); wait *= 2) {
    if (wait > std::chrono::hours(1)) return false;
    cluster_.run_for(wait);
  }
  return true;
}

bool TableFleet::agree() {
  std::set<std::string> kinds;
  for (std::size_t node = 0; node < cluster_.size(); ++node) {
    if (cluster_.gone(node)) continue;
    // Wait up to 20 s for the node to become idle, because it may still be writing a snapshot.
    bool idle = false;
    for (int tries = 0; tries < 20 && !(idle = tables(node).work()); ++tries)
      cluster_.run_for(std::chrono::seconds(1));
    const std::string schema = "SELECT group_concat(name || ifnull(sql, '')) FROM dunlin_schema";
    kinds.insert(idle ? rows_of(node) + tables(node).query(schema) : "busy");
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
  expect("SELECT count(*) FROM notes", notes_);
  // All gateways of a fleet have the same settings, and devices have none.
  const std::string settings = "SELECT group_concat(value) FROM fleet_settings";
  for (std::size_t node = 0; node < cluster_.size() && !cluster_.options().group; ++node) {
    if (cluster_.gone(node) || (!roles_ && node >= cluster_.first_agent())) continue;
    const std::string wanted = node < cluster_.first_agent() ? tables(0).query(settings) : "";
    if (tables(node).query(settings) != wanted)
      cluster_.on_problem(when + ", " + cluster_.node(node).client_id() + " has other settings");
  }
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
    if (cluster_.gone(node)) continue;
    const Result<SimStore::Contents> contents = cluster_.node(node).contents();
    for (const LogState& log : contents->logs) {
      if (log.id().track != kTablesTrack) continue;
      released += log.released().count();
      if (!log.missing().empty())
        cluster_.on_problem(cluster_.node(node).client_id() + " has a gap in " +
                            log.id().to_string());
    }
  }
  if (released == 0) cluster_.on_problem("no node has deleted entries before a snapshot");
  return simulation::finish(cluster_, cluster_.problems());
}

}  // namespace dunlin::simulation
