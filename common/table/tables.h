#pragma once

#include <any>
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
  std::string user = {};  // who asked, for the tables fleet_*; "" if the node itself writes
};

// The result of a local write, which the caller appends to the log.
struct Written {
  std::optional<UnknownOp> op;  // the operation to append to our log; empty if no row changed
  std::size_t rows = 0;
};

// Controls log compaction, in which a node replaces its logged table changes with a snapshot
// (Restatement). Compaction starts when the bytes logged since the last one reach both thresholds.
struct RestatePolicy {
  std::uint64_t bytes_min = 256 << 10;
  // The logged changes must be this many times as large as the snapshot that would replace them.
  std::uint64_t times = 2;
};

struct Folded {
  IntervalSet taken;          // the given entries that are now applied to the tables
  std::uint64_t rows = 0;     // number of changed rows
  std::uint64_t refused = 0;  // changes that are malformed, or that the author may not make
  // Number of entries that cannot be applied yet, because they need a missing table definition or a
  // newer Dunlin. Retry them whenever a later call reports a new definition (`defined`).
  std::uint64_t waiting = 0;
  bool defined = false;
  std::size_t next = 0;  // the first entry that the call did not look at
  // True if the call stopped early to let other writers in. Call again with the remaining entries.
  bool more = false;
};

// Stores replicated tables in one SQLite file. Other connections may read the file at any time, but
// must not write to it. Not thread-safe. Starts no threads and does no network I/O.
//
// To write:
//
//   DUNLIN_ASSIGN(const Written written, tables.write(Sql{"DELETE FROM stock"}, now));
//   if (written.op) {
//     ...  // append it to this node's log, and wait until it is durable
//     DUNLIN_TRY(tables.commit(seq));  // or roll_back() if the log refused it
//   }
//
// If commit() fails, for example on a full disk, do not retry the write: it is already in the log.
// Apply this node's log with fold() instead. Until then, other writes return `backpressure`.
//
// At startup, also fold() this node's log before the first write. A crash between the append and
// commit() leaves an entry unapplied, and new writes depend on all earlier ones.
class Tables {
 public:
  // Opens or creates the file. A corrupt file is renamed and replaced with an empty one; the caller
  // must then fold() all logs again. `self` identifies this node's log and permissions. Writes that
  // run longer than `write_time_max` fail with `timeout`.
  static Result<std::unique_ptr<Tables>> open(const std::string& path, const Author& self,
                                              Duration write_time_max = std::chrono::seconds(5));
  ~Tables();

  // Starts recording row changes, so that programs can watch tables (runtime::ChangeReader). `mark`
  // is a random session id.
  Result<void> list_changes(std::uint32_t mark, UtcMicros now) {
    return store_->changes().begin(mark, now);
  }

  // Returns whether a new tables.db is still being populated from the logs. The flag persists
  // across restarts until finish_building() clears it.
  Result<bool> building();
  Result<void> finish_building() { return store_->db().execute("DELETE FROM dunlin_building"); }

  // Sets a callback that receives each transaction's events after the commit: row changes,
  // conflicts, schema additions and rejected remote changes.
  void on_event(OnEvent callback) { on_event_ = std::move(callback); }

  // Executes schema statements separated by semicolons (see parse_definitions()). Like write(),
  // leaves the transaction open if the result contains an `op`.
  Result<Written> define(std::string_view sql, UtcMicros now);
  // Runs statements in one transaction. If rows changed, the transaction stays open until commit()
  // or roll_back(); until then, other calls return `backpressure`. Errors roll it back:
  // - `untrusted`: this node may not write one of the rows.
  // - `exists`: a UNIQUE constraint is violated.
  // - `too_large`: the change exceeds 1,000 rows or 47 KiB.
  // - `invalid_argument`: the SQL is invalid or forbidden.
  // - `unsupported`: the write concerns agreed tables, so it needs a gateway with [consensus].
  Result<Written> write(std::span<const Sql> statements, UtcMicros now);
  Result<Written> write(const Sql& statement, UtcMicros now) { return write({&statement, 1}, now); }
  // Describes the uncommitted write as a result set with the columns `table`, `key` and `change`.
  SqlResult describe(const Written& written);
  // Commits the open transaction. `seq` is the sequence number of the write's log entry. If the
  // commit fails, do not retry the write (see the class comment).
  Result<void> commit(Seq seq);
  void roll_back();

  // ---- For gateway/consensus, which writes the agreed tables. ----

  // Like define() or write(), but changes only agreed tables. The caller must roll_back().
  Result<Written> rehearse(const Sql& sql, bool defines, UtcMicros now);
  // Applies a change that etcd has decided. Handle the result as for write().
  Result<Written> adopt(const Change& change);
  Store& store() { return *store_; }
  // Holds what the caller knows about this open file, and is destroyed with it.
  std::any& attachment() { return attachment_; }

  // Returns which entries of a log have been applied to the tables.
  Result<LogCursor> cursor(const LogId& log) { return store_->cursor(log); }
  // Applies ("folds") log entries to the tables in one transaction, skipping those already applied.
  // `rollbacks` says how often the log has been rolled back.
  //
  // Returns `revoked` if that number has changed. Applied entries cannot be undone, so the caller
  // must then delete tables.db and rebuild it from all logs.
  Result<Folded> fold(const Author& author, std::uint64_t rollbacks,
                      std::span<const Entry> entries);

  // Runs one step of log compaction, which replaces this node's logged changes with a snapshot. The
  // first steps measure the snapshot. Later steps write it, if `policy` finds that worthwhile.
  //
  // Call it after each write, and repeat while restating() is true. Handle the result as for
  // write(). Calls of write() and fold() may come between the steps.
  Result<Written> restate(const RestatePolicy& policy);
  bool restating() const { return restating_.pass != nullptr; }

 private:
  Tables(std::unique_ptr<Store> store, const Author& self, Duration write_time_max)
      : self_(self), guard_(write_time_max), store_(std::move(store)) {}
  Result<void> prepare();
  // What a transaction may modify.
  // - `rows`: table rows.
  // - `structure`: rows, the schema and the list of known logs.
  // - `restatement`: only the applied position in this node's log; used during log compaction.
  enum class Scope { rows, structure, restatement };
  Result<void> begin(Scope scope);
  // Returns `backpressure` while an entry of this node's log has not been applied to the tables.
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
  std::any attachment_;
  bool rehearsing_ = false;
  // Generates integer keys for INSERTs that omit them. The keys increase with time and are unlikely
  // to collide with those of other nodes.
  struct Ids {
    std::uint64_t log = 0;  // 21 bits that identify this node's log
    UtcMicros now = 0;
    std::uint64_t last = 0;
    std::int64_t next();
  } ids_;
  Guard guard_;
  std::unique_ptr<Store> store_;
  std::optional<storage::Transaction> transaction_;
  // The number of bytes that the open transaction adds to the log. Absent if the transaction writes
  // the last part of a snapshot.
  std::optional<std::size_t> op_bytes_;
  struct Restating {
    std::unique_ptr<Restatement> pass;
    Seq first = 0;  // the snapshot's first log entry; 0 while its size is only being measured
    std::uint64_t bytes = 0;  // the snapshot's size so far
    // Check again whether a snapshot is worthwhile when this many bytes of changes have been logged
    // since the last snapshot.
    std::uint64_t measure_at = 0;
  } restating_;
  std::optional<Seq> missed_;  // an entry in our log whose commit to the tables failed
  Scope scope_ = Scope::rows;  // what the open transaction may modify
  // Cache of prepared user statements, keyed by SQL text.
  std::map<std::string, storage::Statement, std::less<>> statements_;
};

}  // namespace dunlin::table
