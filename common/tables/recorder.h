#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/tables/schema.h"

namespace dunlin::tables {

// What one statement of a write assigns. A column counts as written if the statement names it, even
// if its value stays the same. Otherwise such a write would lose against an earlier one elsewhere.
struct Assignments {
  std::vector<std::string> updated;  // the columns after SET
  std::optional<InsertForm> insert;  // empty unless the statement is an INSERT or a REPLACE
};

// Records which rows the statements of one write touch, through SQLite's pre-update hook. SQLite's
// session extension does not fit: it omits unchanged values, and takes 20 and 20.0 for two keys.
class Recorder {
 public:
  struct Row {
    Table* table = nullptr;
    std::vector<Value> key;
    // The other columns before the write; empty if there was no row. Some versions of SQLite report
    // NULL instead of the DEFAULT of a column that was added after the row was stored.
    std::optional<std::vector<Value>> before;
    bool exists = false;      // the row exists after the write
    std::vector<bool> named;  // for each of Table::columns, whether a statement assigned it
    bool replaced = false;    // the row was deleted, and another one has taken its key
    std::map<std::size_t, Value> extremes;  // the best value written to each MAX or MIN column
  };
  // Sorted by the table's number, and then by the result of encode_key().
  using Rows = std::map<std::pair<std::uint32_t, Bytes>, Row>;

  // Records changes of `db` until it is destroyed. Create it before preparing a statement, or
  // SQLite turns a DELETE without WHERE into a truncation that no hook sees.
  Recorder(sqlite3* db, Schema& schema);
  ~Recorder();
  Recorder(const Recorder&) = delete;
  Recorder& operator=(const Recorder&) = delete;

  // Call it before each statement. `assignments` must stay valid while the statement runs.
  void begin_statement(const Assignments& assignments) { statement_ = &assignments; }
  const Assignments& statement() const { return *statement_; }

  // Returns an error if SQLite has failed to report a value, so that rows() is wrong.
  Result<void> check() const;
  Rows& rows() { return rows_; }
  std::size_t bytes() const { return bytes_; }  // the approximate memory that rows() takes
  // Returns the key of the last inserted row; nothing unless it is an INTEGER PRIMARY KEY.
  std::optional<std::int64_t> last_id() const { return last_id_; }

 private:
  using ReadColumn = int (*)(sqlite3*, int, sqlite3_value**);
  void on_change(int action, const char* name);
  void note_extremes(Row& row);
  Value read(ReadColumn get, std::size_t column, Type type);
  // Returns the record of the row whose key `get` reads. `existed` matters only for a new record.
  Row& touch(Table& table, ReadColumn get, bool existed);

  sqlite3* db_;
  Schema& schema_;
  const Assignments* statement_ = nullptr;
  Rows rows_;
  int failure_ = SQLITE_OK;
  std::size_t bytes_ = 0;
  std::optional<std::int64_t> last_id_;
};

}  // namespace dunlin::tables
