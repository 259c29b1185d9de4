#include "common/storage/sandbox/views.h"

#include "common/base/text/text.h"

namespace dunlin::storage {

Result<std::map<std::string, std::string>> create_views(Sandbox& db, const std::string& schema) {
  std::map<std::string, std::string> views;
  // The node may still be creating the file.
  if (sqlite3_table_column_metadata(db.raw(), schema.c_str(), "dunlin_views", nullptr, nullptr,
                                    nullptr, nullptr, nullptr, nullptr) == SQLITE_ERROR)
    return views;
  DUNLIN_ASSIGN(Statement select, db.prepare("SELECT name, text FROM " + schema + ".dunlin_views"));
  DUNLIN_FOR_EACH_ROW(select) {
    views.emplace(select.text(0), select.text(1));
  }
  for (const auto& [name, text] : views)
    DUNLIN_TRY(db.run("CREATE TEMP VIEW " + double_quoted(name) + " " + text));
  return views;
}

Result<std::map<std::string, bool>> shared_names(Connection& db, const std::string& schema) {
  std::map<std::string, bool> names;
  for (const char* const table : {"dunlin_schema", "dunlin_operator_names"}) {
    if (sqlite3_table_column_metadata(db.raw(), schema.c_str(), table, nullptr, nullptr, nullptr,
                                      nullptr, nullptr, nullptr) == SQLITE_ERROR)
      return names;
  }
  DUNLIN_ASSIGN(Statement select,
                db.prepare("SELECT name, name IN " + schema + ".dunlin_operator_names FROM " +
                           schema + ".dunlin_schema WHERE type IN ('table', 'view')"));
  DUNLIN_FOR_EACH_ROW(select) {
    names.emplace(select.text(0), select.integer(1) != 0);
  }
  return names;
}

Result<void> drop_views(Sandbox& db) {
  std::vector<std::string> names;
  // The view `nodes` of open_log_file() must stay, because it gives the devices their names.
  DUNLIN_ASSIGN(
      Statement select,
      db.prepare("SELECT name FROM temp.sqlite_schema WHERE type = 'view' AND name != 'nodes'"));
  DUNLIN_FOR_EACH_ROW(select) {
    names.emplace_back(select.text(0));
  }
  for (const std::string& name : names) DUNLIN_TRY(db.run("DROP VIEW temp." + double_quoted(name)));
  return {};
}

}  // namespace dunlin::storage
