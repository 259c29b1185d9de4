#pragma once

#include <map>
#include <mutex>
#include <optional>

#include "common/storage/sqlite.h"
#include "gateway/sinks/sink_config.h"

namespace dunlin::gateway {

// Keeps an output's copies of the replicated tables up to date. The first copy of a table has all
// rows. Later ones have the rows that the table dunlin_changes lists, if the output can update
// rows. A copy is always a state that the gateway's table has had.
class TableCopies {
 public:
  // `path` names the file tables.db.
  TableCopies(std::string path, Patterns filter)
      : path_(std::move(path)), filter_(std::move(filter)) {}

  // Notes that a table has changed; "" stands for all tables. Any thread may call it.
  void changed(const std::string& table);
  // Replaces the rows of kLabelsTable. It is always copied whole, and not before the first call.
  void set_labels(TableCopy labels);
  // Schedules a whole copy of each table, because the output may have other rows than expected.
  void copy_all();
  // Copies one changed table that `owns` accepts. Returns whether it has tried one. After an error
  // the table counts as changed again.
  Result<bool> copy_one(Output& output, const std::function<bool(const std::string&)>& owns);
  // Returns since when the most outdated copy has waited.
  std::optional<Instant> waits_since() const;

 private:
  // The state of a table that the output has.
  struct Cursor {
    std::string definition;             // the table's root page and CREATE statement
    std::int64_t number = 0, mark = 0;  // the newest record of dunlin_changes
  };

  void changed(const std::string& table, Instant since);
  // Returns the next changed table and since when it has waited; "" if no table has changed.
  Result<std::pair<std::string, Instant>> next_table();
  // Updates, replaces or removes the copy. `db` is inside a read transaction.
  Result<void> copy(storage::Connection& db, const std::string& table, Output& output);

  const std::string path_;
  const Patterns filter_;
  std::string last_;                       // the table that was copied last; tables take turns
  std::map<std::string, Cursor> cursors_;  // a table without a cursor needs a whole copy
  std::optional<TableCopy> labels_;
  mutable std::mutex mutex_;
  // The changed tables, and since when they have waited. Guarded by mutex_.
  std::map<std::string, Instant> changed_{{"", Instant()}};
};

}  // namespace dunlin::gateway
