#pragma once

#include "common/tables/service/table_logs.h"
#include "gateway/timeline/store.h"

namespace dunlin::gateway {

// Returns whether a rule's condition is SQL without a first comment, and so has no words for
// people.
bool is_untitled_query(const std::string& condition);

// Derives the timeline's entries about what people have changed: from the logs of the tables
// fleet_*, and from the stored corrections, replacements and revocations. After a start it derives
// all of them again, and the store drops those that it has. Not thread-safe.
class ChangeRecorder {
 public:
  // `store` must outlive the recorder.
  ChangeRecorder(TimelineStore& store, std::string data_dir)
      : store_(store), data_dir_(std::move(data_dir)) {}

  // Adds the entries for new changes of settings, rules, silences, commands and rollouts, and for
  // new revocations.
  Result<void> read_logs();
  // Adds the entries for corrections, names and replacements. Their logs also hold the users'
  // tables, which may be large, so this function reads the rows.
  Result<void> read_rows();

 private:
  Result<void> read_log(const series::FollowedLog& log, const tables::Author& author);
  Result<void> read_revocations(storage::Connection& db);
  Result<void> read_renames(storage::Connection& db);
  Result<void> read_replacements(storage::Connection& db);

  TimelineStore& store_;
  const std::string data_dir_;
  std::optional<tables::TableLogs> logs_;
  std::map<LogId, series::FollowedLog> unread_;
  std::map<LogId, storage::Cursor> cursors_;
  std::int64_t revocations_ = 0;  // how many the last look has found
};

}  // namespace dunlin::gateway
