#pragma once

#include <sqlite3.h>

#include <functional>
#include <memory>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <vector>

#include "common/core/log/log_id.h"
#include "dunlin/bytes.h"
#include "dunlin/result.h"

namespace dunlin::storage {

// Converts an SQLite error: FULL becomes storage_full, CORRUPT and NOTADB corrupt, BUSY and LOCKED
// backpressure, TOOBIG too_large, errors in SQL invalid_argument, most others io. `what` names
// the failed action.
Error sqlite_error(sqlite3* db, std::string_view what);
// The reason of `too_large` for a text, blob or row above the connection's limit.
inline constexpr const char* kValueTooLarge = "value_too_large";

// These two functions use SQLite's VFS layer, so they also work on the simulator's disks.
bool database_exists(const std::string& path);          // returns false for an empty file
Result<void> delete_database(const std::string& path);  // also deletes the WAL

// SQLite opens the -shm file by name, at a connection's first read. If the database was replaced in
// between, the connection takes the new one's -shm, and closing it releases the locks of the whole
// process. The next outside reader then truncates the mapped file, and we die of SIGBUS. So readers
// share this lock from opening to the first read, and who deletes or renames a database takes it.
std::shared_mutex& file_names_mutex();

class Statement {
 public:
  Statement() = default;
  bool prepared() const { return stmt_ != nullptr; }

  // If SQLite refuses a value, step() fails until that parameter has another one. So no statement
  // runs with NULL in its place. Binding resets a running statement. A value for a parameter that
  // the statement lacks is ignored.
  Statement& bind(int index, std::int64_t value);
  Statement& bind_real(int index, double value);
  Statement& bind_null(int index);
  // SQLite does not copy `text` or `blob`, so keep them alive until the statement has finished.
  Statement& bind(int index, std::string_view text);
  Statement& bind(int index, ByteView blob);
  Statement& bind_copy(int index, std::string_view text);

  // Binds the parameters ?1, ?2 and so on. A value is an integer, a text, bytes, or a LogId, which
  // fills three parameters: node, epoch and track. Unsigned integers keep their bits.
  template <typename... Values>
  Statement& with(const Values&... values) {
    [[maybe_unused]] int index = 1;
    (bind_next(index, values), ...);
    return *this;
  }

  // Moves to the next row; returns false after the last one. After false or an error the statement
  // is reset. The texts and blobs of the row are in memory then, so reading them cannot fail.
  Result<bool> step();
  // Runs a statement that returns no rows.
  Result<void> run();
  template <typename... Values>
  Result<void> run(const Values&... values) {
    return with(values...).run();
  }
  void reset();

  std::int64_t integer(int column) const { return sqlite3_column_int64(stmt_.get(), column); }
  std::string_view text(int column) const;
  ByteView blob(int column) const;  // the view is valid until the next step() or reset()
  sqlite3_stmt* raw() const { return stmt_.get(); }

 private:
  friend class Connection;
  template <typename Value>
  void bind_next(int& index, const Value& value) {
    if constexpr (std::is_same_v<Value, LogId>) {
      bind(index++, ByteView(value.node.bytes));
      bind_next(index, value.epoch.value);
      bind_next(index, value.track.value);
    } else if constexpr (std::is_integral_v<Value> || std::is_enum_v<Value>) {
      bind(index++, static_cast<std::int64_t>(value));
    } else if constexpr (std::is_convertible_v<Value, std::string_view>) {
      bind(index++, std::string_view(value));
    } else {
      bind(index++, ByteView(value));
    }
  }
  Statement& bind_with(int index, std::size_t bytes, auto call);
  bool loads_row();
  struct Refusal {
    int index, code;
    std::size_t bytes;
  };
  std::vector<Refusal> refusals_;
  struct Cache;
  struct Finalize {
    void operator()(sqlite3_stmt* stmt) const;
    std::weak_ptr<Cache> cache;  // if set, the statement returns there
  };
  std::unique_ptr<sqlite3_stmt, Finalize> stmt_;
};

class Connection {
 public:
  // `flags` as for sqlite3_open_v2.
  static Result<Connection> open(const std::string& path, int flags);

  // Sets a function that SQLite calls during statements, once every few thousand operations.
  void on_progress(std::function<void()> callback);

  // Runs any number of statements. Never pass SQL that contains an expression from outside.
  Result<void> execute(const char* sql);
  // Compiles one statement. Returns `invalid_argument` if SQLite finds its end before other text.
  Result<Statement> prepare(std::string_view sql);
  // Like prepare(), but keeps the statement for the next call when it is destroyed. Use it only for
  // a bounded set of texts.
  Result<Statement> cached(std::string_view sql);
  Result<std::int64_t> cached_integer(std::string_view sql);  // query_integer() with that cache
  // These functions bind the values as Statement::with() does.
  template <typename... Values>
  Result<Statement> prepare(std::string_view sql, const Values&... values) {
    DUNLIN_ASSIGN(Statement statement, prepare(sql));
    return std::move(statement.with(values...));
  }
  template <typename... Values>
  Result<void> run(std::string_view sql, const Values&... values) {
    DUNLIN_ASSIGN(Statement statement, prepare(sql));
    return statement.run(values...);
  }
  // Return the first column of the first row.
  Result<std::int64_t> query_integer(std::string_view sql);
  Result<std::string> query_text(std::string_view sql);
  sqlite3* raw() const { return db_.get(); }

 private:
  struct Close {
    void operator()(sqlite3* db) const { sqlite3_close_v2(db); }
  };
  std::unique_ptr<std::function<void()>>
      on_progress_;  // declared before db_, which calls this callback until it closes
  std::unique_ptr<sqlite3, Close> db_;
  std::shared_ptr<Statement::Cache> cache_;
};

// A transaction that rolls back unless commit() succeeded.
class Transaction {
 public:
  static Result<Transaction> begin(Connection& connection);
  ~Transaction();
  Transaction(Transaction&& other) noexcept
      : connection_(std::exchange(other.connection_, nullptr)) {}
  Transaction& operator=(Transaction&&) = delete;
  Result<void> commit();

 private:
  explicit Transaction(Connection& connection) : connection_(&connection) {}
  Connection* connection_;
};

}  // namespace dunlin::storage

// Runs the block after it for each row of a Statement. After an error, the enclosing function
// returns that error.
#define DUNLIN_FOR_EACH_ROW(statement) \
  DUNLIN_FOR_EACH_ROW_(DUNLIN_CONCAT(dunlin_row_, __LINE__), statement)
#define DUNLIN_FOR_EACH_ROW_(row, statement)                    \
  while (true)                                                  \
    if (const Result<bool> row = (statement).step(); !row.ok()) \
      return row.error();                                       \
    else if (!*row)                                             \
      break;                                                    \
    else
