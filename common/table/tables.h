#pragma once

#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "common/table/access.h"
#include "common/table/guard.h"
#include "common/table/restatement.h"
#include "dunlin/sql.h"

namespace dunlin::table {

// One or more statements of plain SQL, separated by semicolons. `values` fill the parameters ?1, ?2
// and so on.
struct Sql {
  std::string text;
  std::vector<Value> values = {};
};

// The result of a local write, which the caller appends to the log.
struct Written {
  std::optional<UnknownOp> op;  // to append to the own log; nothing if no row changed
  std::size_t rows = 0;
};

// Says when a node replaces its logged table changes by a snapshot (a Restatement). The bytes
// logged since the last snapshot must reach both limits.
struct RestatePolicy {
  std::uint64_t bytes_min = 256 << 10;
  std::uint64_t times = 2;  // as a multiple of the size of a new restatement
};

struct Folded {
  IntervalSet taken;          // the offered entries that are now folded
  std::uint64_t rows = 0;     // number of changed rows
  std::uint64_t refused = 0;  // changes that are malformed, or that the author may not make
  // Counts entries left unapplied because they need a definition from another log, or a newer
  // program. Pass them again after any fold sets `defined`.
  std::uint64_t waiting = 0;
  bool defined = false;
  std::size_t next = 0;  // the first entry that the call did not look at
  bool more = false;  // the call ended early to let others write; pass the entries from `next` on
};

// Replicated tables in one SQLite file. Other connections may read the file at any time, but must
// not write to it. Not thread-safe; it needs no thread or network of its own, and a clock only to
// stop long writes.
//
// To write:
//
//   DUNLIN_ASSIGN(const Written written, tables.write(Sql{"DELETE FROM stock"}, now));
//   if (written.op) {
//     ...  // append it to the own log, and wait until it is durable
//     DUNLIN_TRY(tables.commit(seq));  // or roll_back() if the log refused it
//   }
//
// If commit() fails, for example on a full disk, the write still counts, because the log has it. Do
// not repeat it. Fold the own log instead; until then, other writes return `backpressure`.
//
// At the start, fold the own log before the first write: a crash may have come between the log and
// commit(), and the next write builds on the rows of all own entries.
class Tables {
 public:
  // Opens or creates the file. Sets a damaged file aside and begins anew; then all logs have to be
  // folded again. `self` is the node's own log of table changes, and its rights. Statements of a
  // write that run longer than `write_time_max` end with `timeout`.
  static Result<std::unique_ptr<Tables>> open(const std::string& path, const Author& self,
                                              Duration write_time_max = std::chrono::seconds(5));
  ~Tables();

  // Lists changed rows from now on, so that programs can watch tables (runtime::ChangeReader).
  // `mark` is a random number.
  Result<void> list_changes(std::uint32_t mark, UtcMicros now) {
    return store_->changes().begin(mark, now);
  }

  // Returns whether a new file is still being filled from the logs. Stays true, also across
  // restarts, until finish_building().
  Result<bool> building();
  Result<void> finish_building() { return store_->db().execute("DELETE FROM dunlin_building"); }

  // Sets a function that runs after each commit, for changes, conflicts, new definitions and
  // refused changes of other nodes.
  void on_event(OnEvent callback) { on_event_ = std::move(callback); }

  // Runs definitions, separated by semicolons (parse_definitions()). Like write(), leaves the
  // transaction open if there is an `op`.
  Result<Written> define(std::string_view sql, UtcMicros now);
  // Runs statements in one transaction. If rows changed, the transaction stays open until commit()
  // or roll_back(); until then, other calls return `backpressure`. Errors leave nothing behind, and
  // name table, row and reason: `untrusted` for rows that this node may not write, `exists` for a
  // UNIQUE value that is taken, `too_large` above 1,000 rows or 47 KiB, `invalid_argument` for SQL
  // that is wrong or not allowed.
  Result<Written> write(std::span<const Sql> statements, UtcMicros now);
  Result<Written> write(const Sql& statement, UtcMicros now) { return write({&statement, 1}, now); }
  // Describes the write of the open transaction, in the columns `table`, `key` and `change`.
  SqlResult describe(const Written& written);
  // Commits the open transaction. `seq` is the number that this node's log gave to the entry. A
  // write whose commit fails must not be repeated (see above).
  Result<void> commit(Seq seq);
  void roll_back();

  // Returns which entries of a log have been applied to the tables.
  Result<LogCursor> cursor(const LogId& log) { return store_->cursor(log); }
  // Applies ("folds") entries of a log to the tables and records them as applied, in one
  // transaction. Skips entries that were applied before. `rollbacks` is FeedLog::rollbacks. Returns
  // `revoked` if that number has changed. Applied entries cannot be undone, so then delete the
  // file, open it again and apply all logs.
  Result<Folded> fold(const Author& author, std::uint64_t rollbacks,
                      std::span<const Entry> entries);

  // Does one step to keep this node's log small: first measures the log's writes that are still in
  // effect, and then writes a restatement if the policy says so. Handle the result like that of
  // write(). Call it after each write, and again while restating() is true. Writes and folds may
  // come in between.
  Result<Written> restate(const RestatePolicy& policy);
  bool restating() const { return restating_.pass != nullptr; }

 private:
  Tables(std::unique_ptr<Store> store, const Author& self, Duration write_time_max)
      : self_(self), guard_(write_time_max), store_(std::move(store)) {}
  Result<void> prepare();
  // What a transaction may change. `rows`: table rows. `structure`: also the schema and the list of
  // logs. `restatement`: only the record of which own entries are applied.
  enum class Scope { rows, structure, restatement };
  Result<void> begin(Scope scope);
  // Returns `backpressure` while the tables lack an entry of this node's log.
  Result<void> check_complete() const;
  void committed();
  Result<void> run(const Sql& sql);
  Result<Change> record(std::span<const Sql> statements, UtcMicros now);
  Result<Change> apply_definitions(std::string_view sql, UtcMicros now);
  Result<Written> finish(const Result<Change>& change);
  Result<void> fold_entries(const Author& author, std::span<const Entry> entries, LogCursor& cursor,
                            Folded& folded);
  Result<std::optional<UnknownOp>> restate_step(const RestatePolicy& policy);

  Author self_;
  OnEvent on_event_;
  // Generates ids for rows without one. The ids grow with time and rarely collide with those of
  // other logs.
  struct Ids {
    std::uint64_t log = 0;  // 21 bits that stand for the own log
    UtcMicros now = 0;
    std::uint64_t last = 0;
    std::int64_t next();
  } ids_;
  Guard guard_;
  std::unique_ptr<Store> store_;
  std::optional<storage::Transaction> transaction_;
  // The encoded size of the change that the open transaction adds to the log. Absent if that change
  // completes a Restatement.
  std::optional<std::size_t> op_bytes_;
  struct Restating {
    std::unique_ptr<Restatement> pass;
    Seq first = 0;            // the first entry of the restatement; 0 while `pass` only measures
    std::uint64_t bytes = 0;  // measured so far
    std::uint64_t measure_at = 0;  // LogCursor::bytes at which to measure again
  } restating_;
  std::optional<Seq> missed_;  // an own entry whose commit failed
  Scope scope_ = Scope::rows;  // of the transaction
  // Prepared statements of users, by their SQL text.
  std::map<std::string, storage::Statement, std::less<>> statements_;
};

}  // namespace dunlin::table
