#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <vector>

#include "common/base/data_files.h"
#include "common/base/problems/problem.h"
#include "common/base/time/wall_clock.h"
#include "common/security/keys.h"
#include "common/tables/service/table_logs.h"
#include "common/tables/tables.h"

namespace dunlin::tables {

// Applies the table changes in a node's log.db to its tables.db, step by step. Rebuilds
// tables.db when it is damaged or contains changes that are no longer valid. Not thread-safe.
class TableFeed {
 public:
  struct Options {
    std::string data_dir;
    LogId self;            // the log to which this node appends its own table changes
    bool gateway = false;  // a gateway never continues or repairs the logs of its former epochs
    std::function<UtcMicros()> now = utc_now;
    std::function<std::uint64_t()> random = security::random_u64;
    OnEvent on_event = {};  // receives the tables' events; see tables::Tables::on_event()
    replication::TableLogLimits limits = {};
    TableLogs::RoleOf role_of = {};  // see TableLogs::open()
    // Asked before each rebuild, so that neither a fault nor another node can cause them without
    // end.
    std::function<bool()> may_rebuild = [] { return true; };
  };
  static Result<TableFeed> open(Options options);

  // Finds logs with new changes. After an error, open the feed again.
  Result<void> poll();
  // Applies about 1,000 changed rows to the tables. Returns false when nothing is left. After an
  // error, open the feed again.
  Result<bool> step();
  // Applies all pending changes of this node's own log. Call it before a write, which must see
  // them. During a rebuild it applies all logs, or else an UPDATE would miss rows.
  Result<void> complete_own(const std::stop_token& stop);
  // Builds the tables again from all logs. Renames the old file if `why` is `corrupt`, and deletes
  // it otherwise. Call poll() next. Returns `why` if Options::may_rebuild forbids it.
  Result<void> begin_anew(const Error& why);
  // Makes the next poll() rescan all logs. Call it when a change may have been missed.
  void rescan() { stored_.follower.rescan(); }

  // Returns what keeps the tables from being complete, or needs a person for another reason.
  Result<std::vector<Problem>> problems();

  bool is_built() const { return !building_; }
  const LogId& self() const { return options_.self; }
  Tables& tables() { return *tables_; }

 private:
  struct Log {
    series::FollowedLog feed;
    Author author;
    IntervalSet seen;    // entries that need not be read again
    bool waits = false;  // some entries need a table definition that has not arrived
  };
  // The entries of one segment. Applying them to the tables may take several calls of step().
  struct Batch {
    LogId log;
    std::vector<Entry> entries;
    std::size_t next = 0;
    bool singly = false;  // an entry has failed, so each gets a transaction of its own
  };
  TableFeed(Options options, TableLogs stored)
      : options_(std::move(options)), stored_(std::move(stored)) {}
  std::string path() const { return tables_file_in(options_.data_dir); }
  Result<void> open_tables();
  Result<void> add(const series::FollowedLog& log);
  void queue(Log& log, IntervalSet taken);
  Result<bool> next_batch();
  void set_entry_aside(Log& log, const Error& why);
  bool own_is_due() const;
  bool own_waits() const;
  Result<void> on_replaced(const LogId& log, const Error& why);
  Result<bool> lacks_snapshot(const LogId& id);
  Result<void> find_orphans();
  Result<void> note_usage(const Author& author);

  Options options_;
  TableLogs stored_;
  bool building_ = false;  // tables.db is new, and not all logs are applied yet
  std::unique_ptr<Tables> tables_;
  std::map<LogId, Log> logs_;
  std::set<LogId> due_;
  Batch batch_;
  // Why the changes of a log are not all applied, and since when.
  struct Delay {
    enum class Cause { certificate, definition, rebuild, snapshot } cause;
    UtcMicros since = 0;
  };
  std::map<LogId, Delay> delays_;
  // The entries of a log that are too slow or too large to apply. The others go on without them.
  struct Failed {
    IntervalSet entries;
    std::string why;
    UtcMicros at = 0;
  };
  std::map<LogId, Failed> failed_;
  std::vector<Problem> orphans_;
  std::optional<UtcMicros> orphans_found_at_;
  bool merged_ = true;                // changes were applied since the search for orphans
  std::map<NodeId, Author> crowded_;  // the nodes that were near their quota
};

}  // namespace dunlin::tables
