#pragma once

#include <functional>
#include <map>
#include <memory>

#include "common/storage/logs/rollbacks.h"
#include "common/tables/access.h"
#include "common/tables/change_list.h"
#include "common/tables/schema.h"
#include "dunlin/event.h"

namespace dunlin::tables {

// Records which entries of a log have been applied to the tables.
struct LogCursor : storage::Cursor {
  std::uint64_t bytes = 0;  // roughly the bytes of the changes that no snapshot has replaced
  Role role = Role::agent;  // the author's role when its entries were applied
  Seq replaced = 0;  // an applied snapshot in another log replaces the entries up to this one

  // Returns the entries whose effect is in the tables.
  IntervalSet present() const {
    IntervalSet all = taken;
    if (replaced > 0) all.insert({1, replaced});
    return all;
  }
};

// Provides access to tables.db. The file holds the user tables and their metadata: schema, per-row
// merge state, applied log positions, conflicts and recent changes. Not thread-safe.
class Store {
 public:
  // Creates the file when it is absent. Returns `corrupt` for a damaged one, and `unsupported` for
  // one of another version.
  static Result<std::unique_ptr<Store>> open(const std::string& path);

  storage::Sandbox& db() { return db_; }
  Schema& schema() { return schema_; }
  ChangeList& changes() { return changes_; }
  const std::vector<LogId>& logs() const { return logs_; }
  MergeRules rules(const Table& table) const { return {table.columns, logs_}; }

  // Reloads the cached schema and log ids. Call it after a rollback.
  Result<void> reload();

  // Returns the index of `log` in logs(), registering the log if it is new.
  Result<std::uint32_t> number_of(const LogId& log);
  Result<LogCursor> cursor(const LogId& log);
  // Also stores what charge() has counted, so call it at the end of each transaction.
  Result<void> set_cursor(const LogId& log, const LogCursor& cursor);

  // Adds a definition as Schema::add() does, and records that the author's log has it. Returns
  // `untrusted` if the author may not make it. Call settle() afterwards.
  Result<bool> define(const Definition& definition, UtcMicros time, const Author& author);
  struct Settled {
    std::optional<Error> failed_fill;  // why a fill left a row at its DEFAULT
    bool freed = false;                // rows or values were dropped
  };
  // Brings the tables and their rows into line with the new definitions. This may replace all
  // Table objects.
  Result<Settled> settle();
  // Computes the columns that have a fill and no stamp. One whose fill fails gets its DEFAULT, and
  // the result is then that `invalid_argument`.
  Result<void> fill(const Table& table, const std::vector<Value>& key, RowState& state,
                    std::vector<Value>& values);
  Evaluator& evaluator() { return evaluator_; }
  // Returns the newest stamp in a table.
  Result<UtcMicros> newest_stamp(const Table& table);

  // Counts each cell of a row against the log that wrote it. Call it with the `sign` -1 before the
  // row changes, and with 1 afterwards.
  void charge(const Table& table, ByteView key, const RowState& state,
              const std::vector<Value>& values, std::int64_t sign);
  // Returns by how many bytes the open transaction has changed what all nodes use.
  std::int64_t charged() const;
  // Returns about how many bytes a node's definitions, values and deleted rows take in the tables.
  Result<std::int64_t> used_by(const NodeId& node);

  // Read and write a row's merge state. `key` is the result of encode_key().
  Result<RowState> read_state(const Table& table, ByteView key);
  Result<void> write_state(const Table& table, ByteView key, const RowState& state);
  // Reads a row's non-key columns. Returns their default values if the row does not exist.
  Result<std::vector<Value>> read_values(Table& table, const std::vector<Value>& key);
  // Writes the row, or deletes it if state.exists() is false.
  Result<void> write_values(Table& table, const std::vector<Value>& key,
                            const std::vector<Value>& values, const RowState& state);
  // Returns the keys of other rows that collide with this row in the given UNIQUE index.
  Result<std::vector<std::vector<Value>>> twins(Table& table, std::size_t unique,
                                                const std::vector<Value>& key);

  struct Conflict {
    std::string table, row, column;
    Value lost, kept;
    Stamp lost_stamp, kept_stamp;
  };
  // Inserts a row into `conflicts`, which retains the newest 10,000. Truncates long values.
  Result<void> add_conflict(const Conflict& conflict);

  // Records an event of the open transaction. Ignores duplicates.
  void note(Event::Kind kind, const std::string& subject, const std::string& detail = {});
  std::vector<Event> take_events() { return std::exchange(events_, {}); }
  // Drops the events and charges of a transaction that was rolled back.
  void begin_transaction() {
    events_.clear();
    charges_.clear();
    evaluator_.begin_transaction();
  }

  // If set, runs for each row of an agreed table that a log changes. `key` is from encode_key().
  std::function<void(const Table& table, const Bytes& key)> on_agreed_row;
  // If set, runs for each row of an agreed table in a log, before the row is merged.
  std::function<void(const Change::Part& part, const Change::Row& row)> before_agreed_row;

 private:
  explicit Store(storage::Sandbox db) : db_(std::move(db)), schema_(db_), changes_(db_) {}
  Result<void> create();
  Result<void> prepare();
  using VisitRow = std::function<Result<void>(const Bytes& key, RowState& state)>;
  Result<void> each_row(const Table& table, const VisitRow& visit);
  Result<void> shed(Table& former, const Table& table, const Bytes& key, RowState& state);
  Result<void> refill(Table& table, const Bytes& key, RowState& state, Settled& settled);
  Result<void> announce(const TableList& former);
  Result<void> write_hidden(const Table& table, ByteView key, std::size_t column,
                            const Value& value);

  storage::Sandbox db_;
  Schema schema_;
  ChangeList changes_;
  Evaluator evaluator_;
  std::vector<Event> events_;
  std::vector<LogId> logs_;  // indexed by our number for each log; 0 is unused
  std::map<LogId, std::uint32_t> numbers_;
  std::map<std::uint32_t, std::int64_t> charges_;  // bytes by log number that are not stored yet
  storage::Statement select_state_, upsert_state_, insert_conflict_, select_cursor_, update_cursor_;
  storage::Statement select_used_, update_used_;
};

std::string key_text(const std::vector<Value>& key);  // formats a key for display

}  // namespace dunlin::tables
