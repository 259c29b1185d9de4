#include "common/series/corrections/replacements.h"

#include <algorithm>
#include <filesystem>

#include "common/base/data_files.h"

namespace dunlin::series {

namespace {

void show_present(sqlite3_context* context, int count, sqlite3_value** values) {
  const auto text = [&](int i) -> std::string {
    const unsigned char* const value = sqlite3_value_text(values[i]);
    return value == nullptr ? "" : reinterpret_cast<const char*>(value);
  };
  if (sqlite3_value_type(values[0]) == SQLITE_NULL) return;
  const auto& replacements = *static_cast<const Replacements*>(sqlite3_user_data(context));
  std::string shown = replacements.present(text(0));
  if (count == 2) shown = replacements.name_of(shown, text(1));
  sqlite3_result_text(context, shown.c_str(), -1, SQLITE_TRANSIENT);
}

// Adds the rows of fleet_names. The replacements of a renamed device count as renames, too.
Result<void> read_renames(storage::Connection& db, const std::string& schema, Replacements& out) {
  DUNLIN_ASSIGN(const std::int64_t exists,
                db.query_integer("SELECT count(*) FROM " + schema +
                                 ".sqlite_schema WHERE name = 'fleet_names'"));
  if (exists == 0) return {};
  DUNLIN_ASSIGN(storage::Statement nodes,
                db.prepare("SELECT node FROM " + schema + ".fleet_names"));
  DUNLIN_FOR_EACH_ROW(nodes) {
    out.renamed[out.present(std::string(nodes.text(0)))];
  }
  if (out.renamed.empty()) return {};
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT node, name, time FROM " + schema +
                           ".fleet_names UNION ALL SELECT new_node, name, time FROM " + schema +
                           ".fleet_replacements ORDER BY 3, 1"));
  DUNLIN_FOR_EACH_ROW(select) {
    const std::string node = out.present(std::string(select.text(0))), name(select.text(1));
    if (name.empty() || !out.renamed.contains(node) ||
        out.owners.try_emplace(name, node).first->second != node)
      continue;
    out.renamed[node].push_back({name, select.integer(2)});
    out.names[node] = name;
  }
  std::erase_if(out.renamed, [](const auto& each) { return each.second.empty(); });
  return {};
}

}  // namespace

Result<void> register_replacements(storage::Connection& db, Replacements& replacements) {
  for (const auto& [name, count] : {std::pair("present_node", 1), std::pair("present_name", 2)}) {
    if (sqlite3_create_function(db.raw(), name, count, SQLITE_UTF8, &replacements, show_present,
                                nullptr, nullptr) != SQLITE_OK)
      return storage::sqlite_error(db.raw(), "cannot register a function");
  }
  return {};
}

Result<Replacements> Replacements::read(storage::Connection& db, const std::string& schema) {
  Replacements out;
  DUNLIN_ASSIGN(const std::int64_t exists,
                db.query_integer("SELECT count(*) FROM " + schema +
                                 ".sqlite_schema WHERE name = 'fleet_replacements'"));
  if (exists == 0) return out;
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT old_node, new_node, name FROM " + schema +
                           ".fleet_replacements WHERE old_node <> new_node"
                           " AND length(new_node) = 32 ORDER BY time, old_node"));
  std::map<std::string, std::string> next;
  const auto end_of = [&](std::string node) {
    while (next.contains(node)) node = next.at(node);
    return node;
  };
  DUNLIN_FOR_EACH_ROW(select) {
    const std::string old_node(select.text(0)), new_node(select.text(1));
    if (end_of(new_node) == old_node) next.erase(new_node);
    next[old_node] = new_node;
    if (!select.text(2).empty()) out.names[new_node] = select.text(2);
  }
  for (const auto& [old_node, new_node] : next) {
    out.successors[old_node] = end_of(new_node);
    out.names.erase(old_node);
  }
  DUNLIN_TRY(read_renames(db, schema, out));
  return out;
}

Result<Replacements> Replacements::beside(const std::string& log_path) {
  const std::string path = std::filesystem::path(log_path).replace_filename(kTablesFile);
  if (!storage::database_exists(path)) return Replacements();
  DUNLIN_ASSIGN(storage::Connection db, storage::Connection::open(path, SQLITE_OPEN_READONLY));
  return read(db, "main");
}

const std::string& Replacements::present(const std::string& node) const {
  const auto found = successors.find(node);
  return found == successors.end() ? node : found->second;
}

std::string Replacements::name_of(const std::string& node, const std::string& own) const {
  if (successors.contains(node)) return own + " (replaced)";
  const auto found = names.find(node);
  const std::string& name = found == names.end() ? own : found->second;
  const auto owner = owners.find(name);
  return owner == owners.end() || owner->second == node ? name : name + "-" + node.substr(0, 4);
}

std::string Replacements::present_name(const std::string& name) const {
  const auto owner = owners.find(name);
  return owner == owners.end() ? name : names.at(owner->second);
}

std::vector<std::string> Replacements::former_names(const std::string& name) const {
  std::vector<std::string> former;
  const auto owner = owners.find(name);
  if (owner == owners.end()) return former;
  for (const DeviceName& each : renamed.at(owner->second)) {
    if (each.name != name && std::ranges::count(former, each.name) == 0)
      former.push_back(each.name);
  }
  return former;
}

Replacements Replacements::with_boards_apart() const {
  Replacements out;
  const auto add = [&](const std::string& board, const std::string& device) {
    if (!renamed.contains(device)) return;
    out.renamed[board] = renamed.at(device);
    out.names[board] = names.at(device);
  };
  for (const auto& [device, all] : renamed) add(device, device);
  for (const auto& [board, device] : successors) add(board, device);
  return out;
}

}  // namespace dunlin::series
