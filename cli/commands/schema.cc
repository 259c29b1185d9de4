// The commands migrate and schema (docs/guides/tables.md).
#include <filesystem>
#include <nlohmann/json.hpp>
#include <set>

#include "cli/commands/node_command.h"
#include "common/base/ids.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/core/replication/send/table_access.h"
#include "common/daemon/print_sql.h"
#include "common/fleet/report.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

constexpr std::size_t kPlanRowsOfTable = 5;  // a plan shows this many changed rows of each table
constexpr char kFileInFolder[] = "migration.sql";  // Prisma has a folder for each migration

struct MigrationFile {
  std::string path;
  std::int64_t number = 0;
  std::string script;  // the statement MIGRATION, and the file's SQL
};

Error in_file(const MigrationFile& file, const Error& error) {
  return {error.code, file.path + ": " + error.context};
}

Result<MigrationFile> read_migration(const std::filesystem::path& path) {
  std::string name = path.filename() == kFileInFolder ? path.parent_path().filename() : path.stem();
  if (name.ends_with(".up")) name.resize(name.size() - 3);
  const std::string digits = name.substr(0, name.find_first_not_of("0123456789"));
  const std::int64_t number = number_from<std::int64_t>(digits).value_or(0);
  if (number == 0)
    return {Errc::invalid_argument,
            path.string() + " must begin with a number from 1 on, as in 001_create_stock.sql"};
  if (const std::size_t rest = name.find_first_not_of("_-. ", digits.size()); rest != name.npos)
    name.erase(0, rest);
  std::string script = "MIGRATION " + std::to_string(number) + " '";
  for (const char c : name) script.append(c == '\'' ? 2 : 1, c);
  DUNLIN_ASSIGN(std::string sql, read_small_file(path));
  if (sql.starts_with("\xef\xbb\xbf")) sql.erase(0, 3);  // a byte-order mark
  // Files of dbmate, goose and sql-migrate end with the statements that undo them.
  for (const char* down : {"\n-- migrate:down", "\n-- +goose down", "\n-- +migrate down"})
    sql.resize(std::min(sql.size(), lower(sql).find(down)));
  // The file may end in a comment, or without a semicolon.
  return MigrationFile{path, number, script + "'; " + sql + "\n;\n"};
}

// Returns the migrations of a folder by their numbers.
Result<std::map<std::int64_t, MigrationFile>> read_migrations(const std::string& folder) {
  std::map<std::int64_t, MigrationFile> files;
  std::error_code failed;
  for (const auto& entry : std::filesystem::directory_iterator(folder, failed)) {
    std::filesystem::path path = entry.path();
    if (std::error_code none; std::filesystem::exists(path / kFileInFolder, none))
      path /= kFileInFolder;
    const std::string name = path.filename();
    if (!name.ends_with(".sql") || name.ends_with(".down.sql") || name.starts_with('.')) continue;
    DUNLIN_ASSIGN(const MigrationFile file, read_migration(path));
    if (const auto [other, added] = files.emplace(file.number, file); !added)
      return {Errc::invalid_argument,
              other->second.path + " and " + file.path + " have the same number"};
  }
  if (failed) return {Errc::io, "cannot read the folder " + folder + ": " + failed.message()};
  if (files.empty())
    return {Errc::invalid_argument, folder + " has no file such as 001_create_stock.sql"};
  return files;
}

// Returns the migrations that the node lacks. Fails if an applied one was edited.
Result<std::vector<MigrationFile>> pending_migrations(SharedTables& tables,
                                                      const std::string& folder) {
  DUNLIN_ASSIGN(const auto files, read_migrations(folder));
  DUNLIN_ASSIGN(const SqlResult applied,
                tables.query("SELECT version FROM dunlin_schema WHERE type = 'migration'"));
  DUNLIN_ASSIGN(const NamedColumn version, column_of(applied, "version"));
  std::set<SqlValue> versions;
  for (const SqlValues& row : applied.rows) versions.insert(version.value(row));
  std::vector<MigrationFile> pending;
  for (const auto& [number, file] : files) {
    if (!versions.contains(SqlValue(number))) {
      pending.push_back(file);
    } else if (const Result<SqlResult> same = tables.dry_run(file.script); !same.ok()) {
      if (same.error().code != Errc::exists) return in_file(file, same.error());
      return {Errc::exists, file.path + " differs from the migration " + std::to_string(number) +
                                " that was applied; restore the file, and put the change into a"
                                " new one"};
    }
  }
  return pending;
}

// Tries the migrations together, so that each one sees the earlier ones. Returns the changes.
Result<SqlResult> plan_migrations(SharedTables& tables, const std::vector<MigrationFile>& files) {
  std::string script;
  for (const MigrationFile& file : files) script += file.script;
  Result<SqlResult> plan = tables.dry_run(script);
  script.clear();
  for (std::size_t i = 0; !plan.ok() && i < files.size(); ++i) {
    const Result<SqlResult> part = tables.dry_run(script += files[i].script);
    if (!part.ok()) return in_file(files[i], part.error());
  }
  return plan;
}

// Replaces all but the first changed rows of each table with their count.
Result<SqlResult> summarised_plan(const SqlResult& answer) {
  DUNLIN_ASSIGN(const SqlResult plan, select_columns(answer, {"table", "key", "change"}));
  DUNLIN_ASSIGN(const NamedColumn name, column_of(plan, "table"));
  DUNLIN_ASSIGN(const NamedColumn key, column_of(plan, "key"));
  SqlResult shown{plan.columns, {}, plan.truncated};
  std::map<SqlValue, std::size_t> rows;
  for (const SqlValues& line : plan.rows) {
    const bool of_row = !key.text(line).empty();
    if (!of_row || ++rows[name.value(line)] <= kPlanRowsOfTable) shown.rows.push_back(line);
  }
  for (const auto& [table, count] : rows) {
    if (count > kPlanRowsOfTable)
      shown.rows.push_back({table, "...", count_of(count - kPlanRowsOfTable, "more row")});
  }
  return shown;
}

Result<int> migrate(const NodeArguments& args, bool yes) {
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  DUNLIN_ASSIGN(const auto pending, pending_migrations(*tables, args.file));
  if (!pending.empty()) {
    DUNLIN_ASSIGN(const SqlResult plan, plan_migrations(*tables, pending));
    for (const MigrationFile& file : pending) daemon::print_line("pending: " + file.path);
    daemon::print_line("");
    DUNLIN_TRY(daemon::print_result(summarised_plan(plan), "text"));
    daemon::print_line(args.dry_run ? "\nNothing was changed, because of --dry-run." : "");
    if (args.dry_run) return kOk;
    DUNLIN_ASSIGN(const bool confirmed, yes ? true : confirms("Apply this to the whole fleet?"));
    if (!confirmed) return kFailure;
  }
  std::vector<SharedTables::Written> writes;
  for (const MigrationFile& file : pending) {
    const Result<SharedTables::Written> written = tables->write(file.script);
    if (!written.ok()) return in_file(file, written.error());
    daemon::print_line("applied: " + file.path);
    writes.push_back(*written);
  }
  for (const SharedTables::Written& each : writes)
    DUNLIN_TRY(wait_if_requested(args, *tables, each));
  DUNLIN_ASSIGN(const std::int64_t version, tables->schema_version());
  daemon::print_line("The schema is up to date, at version " + std::to_string(version) + ".");
  return kOk;
}

// Returns the devices with tables that have not reported `version`, each with `node`, `name` and
// its own `version`, which is null if unknown. Only a running gateway knows them.
Result<nlohmann::json> devices_behind(const Target& target, SharedTables& tables,
                                      std::int64_t version) {
  nlohmann::json behind = nlohmann::json::array();
  if (version == 0) return behind;
  DUNLIN_ASSIGN(const auto client, open_node(target));
  DUNLIN_ASSIGN(const nlohmann::json status, client->ask("/v1/status"));
  if (status.contains("group")) return {Errc::unsupported, "peers report no versions"};
  DUNLIN_ASSIGN(const nlohmann::json nodes, client->ask("/v1/nodes"));
  const Result<SqlResult> reports = tables.query(
      "SELECT node, max(number) AS newest FROM \"stream_@reports\" WHERE kind = 'schema'"
      " GROUP BY node");
  // The stream does not exist before the first report.
  if (!reports.ok() && reports.error().code != Errc::invalid_argument) return reports.error();
  std::map<std::string, std::int64_t> reported;
  if (reports.ok()) {
    DUNLIN_ASSIGN(const NamedColumn node, column_of(*reports, "node"));
    DUNLIN_ASSIGN(const NamedColumn newest, column_of(*reports, "newest"));
    for (const SqlValues& row : reports->rows) {
      if (const auto* const number = std::get_if<std::int64_t>(&newest.value(row)))
        reported[node.text(row)] = *number;
    }
  }
  for (const nlohmann::json& node : nodes.at("nodes")) {
    const std::string id = node.at("node");
    if (node.at("role") != "agent") continue;
    if (status.at("self") == id) return {Errc::unsupported, "only a gateway knows that"};
    // The gateway may lack the capabilities of an agent. Its reports and logs then tell.
    bool has_tables = node.at("capabilities").is_null() && reported.contains(id);
    for (const nlohmann::json& each : node.at("capabilities"))
      has_tables |= each == std::string(replication::kKeepsTables);
    for (const nlohmann::json& log : node.at("logs"))
      has_tables |= log.at("track") == kTablesTrack.value && log.at("sealed") == false;
    const auto its = reported.find(id);
    if (!has_tables || node.at("revoked") == true || !node.at("replaced_by").is_null() ||
        (its != reported.end() && its->second >= version))
      continue;
    behind.push_back({{"node", id}, {"name", node.at("name")}, {"version", nullptr}});
    if (its != reported.end()) behind.back()["version"] = its->second;
  }
  return behind;
}

// A name may come from a device, so escape line ends that would end the comment.
void print_sql_comment(const std::string& text) {
  daemon::print_line("-- " + query::printable(text));
}

Result<int> print_schema(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  DUNLIN_ASSIGN(const std::int64_t version, tables->schema_version());
  DUNLIN_ASSIGN(const SqlResult objects,
                tables->query("SELECT sql FROM dunlin_schema WHERE sql NOT NULL ORDER BY rowid"));
  if (objects.truncated) return {Errc::too_large, "the schema is too large to print"};
  DUNLIN_ASSIGN(const NamedColumn sql, column_of(objects, "sql"));
  std::vector<std::string> statements;
  for (const SqlValues& row : objects.rows) statements.push_back(sql.text(row));
  const Result<nlohmann::json> behind = devices_behind(args.node, *tables, version);
  if (args.format == "json") {
    const nlohmann::json all{{"version", version},
                             {"statements", statements},
                             {"behind", behind.ok() ? *behind : nlohmann::json()}};
    daemon::print_line(all.dump());
    return kOk;
  }
  print_sql_comment("schema version " + std::to_string(version));
  for (const std::string& statement : statements) daemon::print_line(statement + ";");
  if (!behind.ok()) {
    print_sql_comment("cannot tell which devices are behind: " + behind.error().context);
    return kOk;
  }
  if (behind->empty() && version > 0) print_sql_comment("no device is behind");
  for (const nlohmann::json& device : *behind) {
    const nlohmann::json& its = device["version"];
    print_sql_comment("behind: " + device.value("name", "") + " (" + device.value("node", "") +
                      ") " +
                      (its.is_null() ? "has reported no version" : "has version " + its.dump()));
  }
  return kOk;
}

}  // namespace

void add_schema_commands(CLI::App& app, Command& chosen) {
  const auto yes = std::make_shared<bool>(false);
  NodeCommand command(noun(app, "table"), chosen, "migrate",
                      "Apply numbered SQL files to the tables. Each file runs once for the whole "
                      "fleet, as one transaction. The command shows a plan first",
                      [yes](const NodeArguments& args) { return migrate(args, *yes); });
  command.with("folder", &NodeArguments::file, "Folder with files such as 001_create_stock.sql")
      .with_wait();
  command.app->add_flag("--dry-run", command.arguments->dry_run,
                        "Show the plan, and write nothing");
  command.app->add_flag("--yes", *yes, "Do not ask for confirmation");
  NodeCommand(noun(app, "table"), chosen, "schema",
              "Print the schema of the tables, and devices that are behind", print_schema)
      .with_json();
}

}  // namespace dunlin::cli
