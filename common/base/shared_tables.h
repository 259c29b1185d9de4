#pragma once

#include <chrono>
#include <memory>
#include <optional>

#include "dunlin/event.h"
#include "dunlin/result.h"
#include "dunlin/sql.h"

namespace dunlin {

// The SQLite tables that all nodes share, as our own programs see them. tables::TableService runs
// them in this process, and client::remote_tables() reaches those of another. Thread-safe.
class SharedTables {
 public:
  // Connects to an agent or gateway on this machine and acts with that node's permissions. The
  // caller needs access to its data directory. While that program is stopped, reading works and all
  // other calls return `closed`.
  static std::unique_ptr<SharedTables> connect(const std::string& data_dir);
  virtual ~SharedTables();

  // Runs one SELECT on tables and readings. `values` fill the parameters ?1, ?2 and so on. Returns
  // at most 10,000 rows or 8 MiB. Errors: `invalid_argument` for invalid SQL, `timeout` after 5 s.
  virtual Result<SqlResult> query(const std::string& sql, const SqlValues& values = {});

  struct Written {
    std::size_t rows = 0;     // number of rows inserted, changed or deleted
    std::uint64_t entry = 0;  // number of the log entry that holds the write; 0 if nothing changed
    std::uint64_t epoch = 0;  // with `track`, identifies which of the node's logs has the entry
    std::uint64_t track = 0;
    // The rows of the last statement that has RETURNING or is a SELECT; no columns without one.
    SqlResult returned = {};
  };
  // Runs statements in one transaction: either INSERT, UPDATE and DELETE, or CREATE TABLE, CREATE
  // INDEX and ALTER TABLE. Returns once the change is durable on this node.
  // On these errors nothing was written: `invalid_argument` for invalid SQL, `untrusted` if
  // permission is denied, `exists` for a duplicate key or UNIQUE value, `too_large` above 1,000
  // rows or 47 KiB, `storage_full` for a full disk or quota, `backpressure`. On `timeout` or
  // `closed`, the error message states whether the write may still take effect. Agreed tables
  // (docs/guides/tables.md) add these errors, after which nothing was written: `stale` with the
  // present row, `not_connected` without etcd, `unsupported` without [consensus].
  virtual Result<Written> write(const std::string& sql, const SqlValues& values = {}) = 0;
  // Returns the changes that write() would make, without making them. The result has the columns
  // `table`, `key` and `change`.
  virtual Result<SqlResult> dry_run(const std::string& sql, const SqlValues& values = {}) = 0;
  // Like write() and dry_run(), for a user whom the caller has authenticated. The node records
  // `user` in the column `requested_by` of the tables fleet_*. After connect(), the node always
  // records the user of the calling process instead. Unless the user `administers`, a change of
  // settings, names, replacements or corrections returns `untrusted`; that needs this process.
  virtual Result<Written> write_as(const std::string& user, const std::string& sql,
                                   const SqlValues& values, bool administers = true);
  virtual Result<SqlResult> dry_run_as(const std::string& user, const std::string& sql,
                                       const SqlValues& values, bool administers = true);

  // One step of a transaction, which holds up all other writes of the node until it ends.
  struct Step {
    enum class Kind { begin, execute, commit, roll_back };
    Kind kind;
    std::uint64_t transaction;  // a random number that the caller has chosen for `begin`
    std::string sql = {};       // runs once for each item of `values`; it cannot change the schema
    std::vector<SqlValues> values = {};
  };
  // `execute` returns the rows, and counts those that it has changed. `commit` answers as write()
  // does. Every error rolls the transaction back, and so does the end of 5 s. `begin` returns
  // `backpressure` with the reason `busy` while another transaction is open.
  virtual Result<Written> transact(Step step);

  // Returns how many gateways have acknowledged a write, including this node if it is a gateway.
  // In a group, returns how many other peers have.
  virtual Result<std::size_t> gateways_holding(const Written& written) = 0;
  // Returns whether the event `caught_up` still waits for received changes to be applied.
  virtual bool is_catching_up() { return false; }
  // Waits until the given number of gateways store a write, which takes about a second. After
  // `timeout` the write remains committed and replicates later, so do not repeat it.
  Result<void> wait_for_gateways(const Written& written, std::size_t gateways,
                                 std::chrono::milliseconds timeout);
  // Does the same for other peers of a group, which takes about a tenth of a second.
  Result<void> wait_for_peers(const Written& written, std::size_t peers,
                              std::chrono::milliseconds timeout);

  // Returns the highest number of the migrations that this node has applied; 0 without any.
  Result<std::int64_t> schema_version();

  // Returns the events of a table after a cursor, in the order of their commits, and does not wait.
  // Cursors survive restarts. An empty cursor gives a single `reset` event. Read the table after a
  // reset; later calls return all later changes. Errors: `not_found` for an unknown table;
  // `compacted` if events after the cursor were deleted, or tables.db was rebuilt: start over with
  // an empty cursor.
  virtual Result<RowEvents> watch(const std::string& table, const std::string& cursor);
  // Sets the callback for all later events; an empty callback removes it. The previous callback
  // does not run after this call. The callback has its own thread, so it may block and may call
  // anything except on_event(). If it is too slow, an `error` event reports dropped events. After
  // connect(), `error` events also report when the agent or gateway stops and when it runs again.
  virtual Result<void> on_event(OnEvent callback) = 0;

  // ---- A key-value store, kept in the built-in table `kv`. Keys look like config/interval. ----

  // Returns the value, or nothing if the key does not exist. get() and keys() return `closed` if
  // the node has shared tables disabled or has not created them yet.
  Result<std::optional<std::string>> get(const std::string& key);
  // Key and value together must not exceed 47 KiB. The value may be binary. The key is UTF-8
  // without control characters and does not end with '/'; otherwise returns `invalid_argument`.
  Result<Written> put(const std::string& key, const std::string& value);
  // Deletes a key. Does nothing if the key does not exist.
  Result<Written> del(const std::string& key);
  // Returns one page of up to 10,000 sorted keys that begin with `prefix`; fewer if the keys are
  // long. Pass the last key as `after` to get the next page. An empty page marks the end.
  Result<std::vector<std::string>> keys(const std::string& prefix, const std::string& after = {});
  // Compare-and-set: stores `value` only if `accepts` returns true for the current value. A nullopt
  // `value` deletes the key. Atomic with respect to other writes on this node. May call `accepts`
  // several times, and returns its last result.
  using Accepts = std::function<bool(const std::optional<std::string>& present)>;
  Result<bool> put_if(const std::string& key, const std::optional<std::string>& value,
                      const Accepts& accepts);
  // Returns `invalid_argument` unless put() takes this key.
  static Result<void> check_key(const std::string& key);
  // Stores the value ?2 under the key ?1.
  static constexpr const char* kPut =
      "INSERT INTO kv(key, value) VALUES(?1, ?2) ON CONFLICT DO UPDATE SET value = excluded.value";
  // Returns whether a value is stored as TEXT: it is UTF-8 without zero bytes. Others are BLOBs.
  static bool is_text(const std::string& value);

 protected:
  explicit SharedTables(const std::string& data_dir);
  const std::string data_dir_;

 private:
  struct Readers;
  std::unique_ptr<Readers> readers_;
};

}  // namespace dunlin
