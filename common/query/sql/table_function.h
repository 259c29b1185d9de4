#pragma once

#include <string>
#include <utility>
#include <vector>

#include "common/query/query.h"
#include "common/query/sql/constraints.h"
#include "common/query/sql/samples_table.h"

namespace dunlin::query {

// Describes a table-valued function's argument columns and the columns that it can filter on.
struct CallShape {
  const char* usage;  // shown when an argument is missing
  int first_argument;
  int arguments_needed;      // number of required arguments; further ones are optional
  int node, name;            // text columns that the function can filter by equality
  int time = -1;             // column that sorts the rows and can be filtered by range; -1: none
  int after_arguments = 64;  // hidden columns from this one on are results
  int tags = -1;             // a further text column that the function can filter by equality
};
int plan_call(sqlite3_vtab* vtab, sqlite3_index_info* info, const CallShape& shape);

// Passes a value to SQLite as the result of a column.
struct ShowValue {
  sqlite3_context* out;
  void operator()(std::monostate) const {}
  void operator()(std::int64_t value) const { sqlite3_result_int64(out, value); }
  void operator()(double value) const { sqlite3_result_double(out, value); }
  void operator()(const std::string& value) const;
  void operator()(const Bytes&) const {}
};

std::string text_of(sqlite3_value* value);

// Splits a comma-separated field list. Returns an empty vector for '*', which means all fields.
std::vector<std::string> field_names(const std::string& text);

// Implements an SQLite table-valued function, which SQL calls as in `SELECT * FROM name(1, 2)`.
// Each call computes all result rows before it returns the first. `Function` must provide:
//
//   Line          the type of one result row
//   kName         the function's name in SQL
//   declaration() a CREATE TABLE statement with the result columns, and a hidden one per argument
//   kShape        the function's CallShape
//   static Result<std::vector<Line>> lines(Snapshot&, std::uint64_t used, const char* plan,
//                                          sqlite3_value** values);
//   static void show(const Line&, int column, const ShowValue& out);
//
// lines() computes the rows, and show() passes one column of a row to SQLite. `used` is a bit mask
// of the columns that the statement reads. `values` holds the arguments and the values to filter
// by. `plan` has two characters for each value: 'A' plus the index of its column, and the code of
// its comparison operator (constraints.h).
template <typename Function>
class FunctionTable {
 public:
  static const sqlite3_module* module() {
    static const sqlite3_module functions = [] {
      // Leave xCreate null, so that SQL can call the function without a CREATE VIRTUAL TABLE.
      sqlite3_module all{};
      all.xConnect = connect;
      all.xBestIndex = [](sqlite3_vtab* vtab, sqlite3_index_info* info) {
        return plan_call(vtab, info, Function::kShape);
      };
      all.xDisconnect = [](sqlite3_vtab* vtab) {
        delete static_cast<Table*>(vtab);
        return SQLITE_OK;
      };
      all.xOpen = [](sqlite3_vtab*, sqlite3_vtab_cursor** out) {
        *out = new Cursor();
        return SQLITE_OK;
      };
      all.xClose = [](sqlite3_vtab_cursor* base) {
        delete static_cast<Cursor*>(base);
        return SQLITE_OK;
      };
      all.xFilter = filter;
      all.xNext = [](sqlite3_vtab_cursor* base) {
        ++static_cast<Cursor*>(base)->at;
        return SQLITE_OK;
      };
      all.xEof = [](sqlite3_vtab_cursor* base) {
        const auto& cursor = *static_cast<Cursor*>(base);
        return cursor.at >= cursor.lines.size() ? 1 : 0;
      };
      all.xColumn = [](sqlite3_vtab_cursor* base, sqlite3_context* out, int column) {
        const auto& cursor = *static_cast<Cursor*>(base);
        Function::show(cursor.lines[cursor.at], column, ShowValue{out});
        return SQLITE_OK;
      };
      all.xRowid = [](sqlite3_vtab_cursor* base, sqlite3_int64* out) {
        *out = static_cast<sqlite3_int64>(static_cast<Cursor*>(base)->at);
        return SQLITE_OK;
      };
      return all;
    }();
    return &functions;
  }

 private:
  struct Table : sqlite3_vtab {
    Snapshot* context = nullptr;
  };
  struct Cursor : sqlite3_vtab_cursor {
    std::vector<typename Function::Line> lines;
    std::size_t at = 0;
  };

  static int connect(sqlite3* db, void* context, int, const char* const*, sqlite3_vtab** out,
                     char**) {
    sqlite3_vtab_config(db, SQLITE_VTAB_INNOCUOUS);  // the function only reads this database
    const int code = sqlite3_declare_vtab(db, Function::declaration().c_str());
    if (code != SQLITE_OK) return code;
    auto* table = new Table();
    table->context = static_cast<Snapshot*>(context);
    *out = table;
    return SQLITE_OK;
  }
  static int filter(sqlite3_vtab_cursor* base, int, const char* text, int, sqlite3_value** values) {
    auto& cursor = *static_cast<Cursor*>(base);
    Snapshot& context = *static_cast<Table*>(base->pVtab)->context;
    cursor.at = 0;
    cursor.lines.clear();
    char* plan = nullptr;
    const std::uint64_t used = std::strtoull(text, &plan, 10);
    for (std::size_t i = 0; plan[2 * i] != 0; ++i) {
      if (plan[2 * i] != 'A' + Function::kShape.time) continue;
      if (const Result<void> valid = check_time_bound(values[i]); !valid.ok())
        return fail_table(base->pVtab, context, valid.error());
    }
    Result<std::vector<typename Function::Line>> lines =
        Function::lines(context, used, plan, values);
    if (!lines.ok()) return fail_table(base->pVtab, context, lines.error());
    cursor.lines = *std::move(lines);
    return SQLITE_OK;
  }
};

template <typename Function>
Result<void> register_function(Snapshot& context) {
  sqlite3* db = context.db->raw();
  const sqlite3_module* module = FunctionTable<Function>::module();
  if (sqlite3_create_module(db, Function::kName, module, &context) == SQLITE_OK) return {};
  return storage::sqlite_error(db, std::string("cannot register the function ") + Function::kName);
}

}  // namespace dunlin::query
