#include "common/storage/views.h"

#include "common/base/text.h"

namespace dunlin::storage {

Result<std::map<std::string, std::string>> create_views(Connection& db, const std::string& schema) {
  std::map<std::string, std::string> views;
  // The node may still be creating the file.
  if (sqlite3_table_column_metadata(db.raw(), schema.c_str(), "dunlin_views", nullptr, nullptr,
                                    nullptr, nullptr, nullptr, nullptr) != SQLITE_OK)
    return views;
  DUNLIN_ASSIGN(Statement select, db.prepare("SELECT name, text FROM " + schema + ".dunlin_views"));
  DUNLIN_FOR_EACH_ROW(select) {
    views.emplace(select.text(0), select.text(1));
  }
  for (const auto& [name, text] : views)
    DUNLIN_TRY(db.run("CREATE TEMP VIEW " + double_quoted(name) + " " + text));
  return views;
}

Result<void> drop_views(Connection& db) {
  std::string sql;
  DUNLIN_ASSIGN(Statement select,
                db.prepare("SELECT name FROM temp.sqlite_schema WHERE type = 'view'"));
  DUNLIN_FOR_EACH_ROW(select) {
    sql += "DROP VIEW temp." + double_quoted(select.text(0)) + ";";
  }
  return db.execute(sql.c_str());
}

}  // namespace dunlin::storage
