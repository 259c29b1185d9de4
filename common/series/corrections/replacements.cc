#include "common/series/corrections/replacements.h"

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
  return out;
}

Result<Replacements> Replacements::beside(const std::string& log_path) {
  const std::string path = std::filesystem::path(log_path).replace_filename(kTablesFile);
  if (!storage::database_exists(path)) return Replacements();
  DUNLIN_ASSIGN(storage::Connection db, storage::Connection::open(path, SQLITE_OPEN_READONLY));
  return read(db, "main");
}

void Replacements::keep_only(const std::function<bool(const std::string&)>& is_kept) {
  const auto is_other = [&](const auto& each) { return !is_kept(each.first); };
  std::erase_if(successors, is_other);
  std::erase_if(names, is_other);
}

const std::string& Replacements::present(const std::string& node) const {
  const auto found = successors.find(node);
  return found == successors.end() ? node : found->second;
}

std::string Replacements::name_of(const std::string& node, const std::string& own) const {
  if (successors.contains(node)) return own + " (replaced)";
  const auto found = names.find(node);
  return found == names.end() ? own : found->second;
}

}  // namespace dunlin::series
