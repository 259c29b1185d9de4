#include "gateway/sinks/clickhouse/schema.h"

#include <algorithm>
#include <cctype>

#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "gateway/sinks/batch.h"

namespace dunlin::gateway::clickhouse {

struct Layout {
  std::vector<std::pair<std::string, std::string>> columns;  // names and types
  std::string engine, version;  // a kind of MergeTree, and the column that decides among equal keys
  std::string keys;
  std::string shard_key;
  std::map<std::string, std::string> view = {};  // maps columns to their names in the view
};

namespace {

constexpr std::string_view kLocal = "__local";
constexpr char kZooKeeperRoot[] = "/clickhouse/tables/";
constexpr char kByNode[] = "cityHash64(node)";

bool is_fixed_column(std::string_view name) {
  constexpr std::string_view kFixed[] = {"time",  "time__us", "time__odd", "node", "name",
                                         "epoch", "track",    "seq",       "row"};
  return std::ranges::find(kFixed, name) != std::end(kFixed);
}

// Implausible times share one partition, because ClickHouse refuses an insert into many partitions.
// If a reading was sent both without a time and with one, the row with the time counts.
Layout readings_layout(const std::set<std::string>& fields) {
  Layout layout{{{"time", "DateTime"},
                 {"time__us", "Nullable(Int64)"},
                 {"time__odd", "UInt8"},
                 {"node", "FixedString(32)"},
                 {"name", "String"},
                 {"epoch", "FixedString(16)"},
                 {"track", "UInt64"},
                 {"seq", "UInt64"},
                 {"row", kRowType}},
                "ReplacingMergeTree",
                "time",
                "PARTITION BY toYYYYMM(time) * (1 - time__odd)"
                " ORDER BY (node, epoch, track, seq, row)",
                kByNode};
  for (const auto& column : layout.columns) layout.view[column.first] = column.first;
  layout.view.erase("time__odd");
  for (const std::string& column : fields) {
    const bool text = column.ends_with(kTextSuffix);
    layout.columns.emplace_back(column, text ? "Nullable(String)" : "Nullable(Float64)");
    const std::string field = column.substr(0, column.size() - (text ? sizeof kTextSuffix - 1 : 0));
    layout.view[column] = fields.contains(field) ? column : field;
  }
  return layout;
}

std::map<std::string, Layout> bookkeeping_layouts() {
  return {
      {kCursors,
       {{{"node", "FixedString(32)"},
         {"epoch", "FixedString(16)"},
         {"track", "UInt64"},
         {"written", "UInt32"},
         {"seq", "UInt64"},
         {"step", "Int64"}},
        "SummingMergeTree",
        "",
        "ORDER BY (node, epoch, track, written, seq)",
        kByNode}},
      {kWritersTable,
       {{{"feeder", "String"},
         {"slot", "UInt32"},
         {"serial", "UInt64"},
         {"filter", "String"},
         {"behind", "UInt8"},
         {"time", "DateTime"}},
        "ReplacingMergeTree",
        "serial",
        "ORDER BY (feeder, slot)",
        "toUInt64(slot)"}},
      {kFollowed,
       {{{"feeder", "String"}, {"slot", "UInt32"}, {"serial", "UInt64"}, {"followed", "String"}},
        "ReplacingMergeTree",
        "serial",
        "ORDER BY (feeder, slot)",
        "toUInt64(slot)"}},
      {kFields,
       {{{"stream", "String"}, {"field", "String"}, {"unit", "String"}, {"place", "String"}},
        "ReplacingMergeTree",
        "",
        "ORDER BY (stream, field, unit)",
        "cityHash64(stream)",
        {{"stream", "stream"}, {"field", "field"}, {"unit", "unit"}, {"place", "place"}}}}};
}

Result<std::string> shard_of(Client& server) {
  DUNLIN_ASSIGN(const std::vector<Row> rows,
                server.select("SELECT substitution FROM system.macros WHERE macro = 'shard'", 1));
  if (rows.empty()) return {Errc::config, "give each server the macros shard and replica"};
  return rows[0].cells[0];
}

// Returns the definitions of the columns that ZooKeeper has for a replicated table, or none if no
// replica of the server's shard has made it. `path` is the part after the shard's name.
Result<std::vector<std::string>> agreed_columns(Client& server, const std::string& path) {
  DUNLIN_ASSIGN(const std::string shard, shard_of(server));
  const Result<std::vector<Row>> rows = server.select(
      R"(SELECT hex(replaceAll(arrayJoin(extractAll(value, '\n(`[^\n]*)')), '\t', ' ')))"
      " FROM system.zookeeper WHERE name = 'columns' AND path = " +
          literal(kZooKeeperRoot + shard + path),
      1);
  std::vector<std::string> columns;
  // Old versions of ClickHouse report a missing path as an error.
  if (!rows.ok()) return rows.error().code == Errc::io ? Result(columns) : rows.error();
  for (const Row& row : *rows) {
    DUNLIN_ASSIGN(columns.emplace_back(), row.unhex(0));
  }
  return columns;
}

}  // namespace

// ClickHouse keeps names that begin with '_' for itself. Old versions also drop the quotes when
// they store a view or pass a query to a shard, and then take some names for numbers or keywords.
std::string safe_column(std::string plain) {
  constexpr std::string_view kWords[] = {"null", "nan",  "inf",  "infinity", "true",     "false",
                                         "not",  "case", "cast", "interval", "distinct", "all",
                                         "top",  "from", "with", "select",   "extract"};
  const bool safe = std::isalpha(plain.front()) != 0 &&
                    std::ranges::find(kWords, lower(plain)) == std::end(kWords);
  return safe ? plain : "field__" + plain + "__";
}

std::string plain_column(std::string safe) {
  constexpr std::string_view kBefore = "field__", kAfter = "__";
  if (!safe.starts_with(kBefore) || !safe.ends_with(kAfter)) return safe;
  return safe.substr(kBefore.size(), safe.size() - kBefore.size() - kAfter.size());
}

Client Schema::client_of(std::size_t server) const {
  RemoteServer one = options_.server;
  one.keep_only_url(server);
  return {one, options_.database, stop_};
}

Result<void> Schema::on_each_server(const std::function<Result<void>(Client&)>& visit) {
  // Without a cluster, several URLs are several ways to the same tables.
  const std::size_t servers = options_.cluster.empty() ? 1 : options_.server.urls();
  const std::set<std::size_t> before = skipped_;
  std::optional<Error> failure;
  for (std::size_t server = 0; server < servers; ++server) {
    if (skipped_.contains(server)) continue;
    Client client =
        servers == 1 ? Client(options_.server, options_.database, stop_) : client_of(server);
    const Result<void> visited = visit(client);
    if (visited.ok()) continue;
    failure = {visited.error().code,
               "server " + std::to_string(server + 1) + ": " + visited.error().context};
    skipped_.insert(server);
  }
  if (!failure) return {};
  if (const Result<bool> enough = reaches_each_shard(); !enough.ok() || !*enough) {
    skipped_ = before;
    return *failure;
  }
  telemetry::warn("sink_problem",
                  {{"sink", sink_}, {"error", "the sink continues without " + failure->context}});
  return {};
}

Result<bool> Schema::reaches_each_shard() const {
  if (options_.cluster.empty()) return false;
  std::set<std::string> reached;
  for (std::size_t server = 0; server < options_.server.urls(); ++server) {
    if (skipped_.contains(server)) continue;
    Client client = client_of(server);
    DUNLIN_ASSIGN(const std::string shard, shard_of(client));
    reached.insert(shard);
    DUNLIN_ASSIGN(const std::vector<Row> shards,
                  client.select("SELECT DISTINCT shard_num FROM system.clusters WHERE cluster = " +
                                    literal(options_.cluster),
                                1));
    if (reached.size() >= shards.size()) return true;
  }
  return false;
}

bool Schema::server_returned() {
  const auto answers = [&](std::size_t server) { return client_of(server).run("SELECT 1").ok(); };
  return std::erase_if(skipped_, answers) > 0;
}

Result<Schema::Found> Schema::read_tables(Client& server, const std::string& only) {
  const std::string tables =
      joined({literal(only), literal(only + std::string(kLocal)), literal(all(only))});
  DUNLIN_ASSIGN(const std::vector<Row> rows,
                server.select("SELECT table, name, type, default_kind FROM system.columns WHERE "
                              "database = " +
                                  literal(options_.database) +
                                  (only.empty() ? "" : " AND table IN (" + tables + ")"),
                              4));
  Found found;
  for (const Row& row : rows) {
    const std::string &table = row.cells[0], &column = row.cells[1];
    found[table].insert(column);
    if (!table.starts_with("stream_") || !table.ends_with(kLocal)) continue;
    std::set<std::string>& fields = streams_[table.substr(0, table.size() - kLocal.size())];
    // Only columns with our types and without a default are fields. The user has added any others.
    const char* const type =
        column.ends_with(kTextSuffix) ? "Nullable(String)" : "Nullable(Float64)";
    if (!is_fixed_column(column) && row.cells[2] == type && row.cells[3].empty())
      fields.insert(column);
  }
  return found;
}

Result<void> Schema::read(Client& server) {
  DUNLIN_TRY(read_tables(server, ""));
  return {};
}

Result<void> Schema::build(Client& server, const std::string& name, const Layout& layout,
                           Found& found) {
  const auto create = [&](const std::string& table, const std::vector<std::string>& columns,
                          const std::string& engine) {
    return server.run("CREATE TABLE IF NOT EXISTS " + server.table(table) + " (" + joined(columns) +
                      ") ENGINE = " + engine);
  };
  const auto build_table = [&](const std::string& table, const std::string& engine) {
    const bool exists = found.contains(table);
    std::vector<std::string> missing;
    for (const auto& [column, type] : layout.columns) {
      if (!exists || !found[table].contains(column))
        missing.push_back((exists ? "ADD COLUMN " : "") + sql_name(column) + " " + type);
    }
    if (missing.empty()) return Result<void>();
    return exists ? server.run("ALTER TABLE " + server.table(table) + " " + joined(missing))
                  : create(table, missing, engine);
  };
  const std::string local = name + std::string(kLocal);
  if (options_.cluster.empty()) {
    DUNLIN_TRY(build_table(local, layout.engine + "(" + layout.version + ") " + layout.keys));
  } else {
    const std::string path = "/" + options_.database + "/" + name;
    const std::string engine = "Replicated" + layout.engine + "(" +
                               literal(kZooKeeperRoot + ("{shard}" + path)) + ", '{replica}'" +
                               (layout.version.empty() ? "" : ", ") + layout.version + ") " +
                               layout.keys;
    if (!found.contains(local)) {
      // A further replica must begin with the columns of the others, in the same order.
      DUNLIN_ASSIGN(const std::vector<std::string> agreed, agreed_columns(server, path));
      if (!agreed.empty()) {
        DUNLIN_TRY(create(local, agreed, engine));
        DUNLIN_ASSIGN(Found made, read_tables(server, name));
        found.merge(made);
      }
    }
    DUNLIN_TRY(build_table(local, engine));
    DUNLIN_TRY(
        build_table(all(name), "Distributed(" +
                                   joined({literal(options_.cluster), literal(options_.database),
                                           literal(local), layout.shard_key}) +
                                   ")"));
  }
  std::vector<std::string> shown;
  bool differs = false;
  for (const auto& column : layout.columns) {
    const auto named = layout.view.find(column.first);
    if (named == layout.view.end()) continue;
    shown.push_back(sql_name(column.first) +
                    (named->second == column.first ? "" : " AS " + sql_name(named->second)));
    differs |= !found[name].contains(named->second);
  }
  if (!differs) return {};
  DUNLIN_TRY(server.run("DROP TABLE IF EXISTS " + server.table(name)));
  return server.run("CREATE VIEW IF NOT EXISTS " + server.table(name) + " AS SELECT " +
                    joined(shown) + " FROM " + server.table(all(name)) + " FINAL");
}

Result<void> Schema::repair() {
  streams_.clear();
  return update("");
}

Result<void> Schema::update(const std::string& only) {
  const auto learn = [&](Client& server) -> Result<void> {
    DUNLIN_TRY(read_tables(server, only));
    return {};
  };
  DUNLIN_TRY(on_each_server(learn));
  return on_each_server([&](Client& server) -> Result<void> {
    // Look again, because replication may have brought the columns that we just added elsewhere.
    DUNLIN_ASSIGN(Found found, read_tables(server, only));
    if (!only.empty()) return build(server, only, readings_layout(streams_[only]), found);
    if (found.empty()) {
      DUNLIN_ASSIGN(
          const std::vector<Row> databases,
          server.select(
              "SELECT name FROM system.databases WHERE name = " + literal(options_.database), 1));
      if (databases.empty())
        DUNLIN_TRY(server.run("CREATE DATABASE IF NOT EXISTS " + sql_name(options_.database)));
    }
    for (const auto& [name, layout] : bookkeeping_layouts())
      DUNLIN_TRY(build(server, name, layout, found));
    for (const auto& [name, fields] : streams_)
      DUNLIN_TRY(build(server, name, readings_layout(fields), found));
    return {};
  });
}

Result<void> Schema::extend(const std::string& table, const std::set<std::string>& columns) {
  const auto [known, added] = streams_.try_emplace(table);
  if (!added && std::ranges::includes(known->second, columns)) return {};
  std::set<std::string> before = known->second;
  known->second.insert(columns.begin(), columns.end());
  const Result<void> updated = update(table);
  if (updated.ok()) return {};
  known->second = std::move(before);
  if (added) streams_.erase(known);
  return updated;
}

}  // namespace dunlin::gateway::clickhouse
