#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>

#include "common/query/catalog.h"
#include "common/query/day_totals.h"
#include "common/query/follower.h"

namespace dunlin::query {

// Keeps the summaries of a log database up to date (common/query/summary_file.h). Only reads the
// log. Not thread-safe; one writer for each database.
class SummaryWriter {
 public:
  // Opens or creates summaries.db. A corrupt file is renamed and replaced with an empty one, which
  // update() refills from the readings that are still stored.
  static Result<SummaryWriter> open(const std::string& database);
  // Returns the path to which open() moved a corrupt file, or "" if there was none.
  const std::string& damaged_file() const { return damaged_file_; }

  // Adds all readings that were stored since the last call. Ends early after a stop request.
  // After an error, open the summaries again.
  Result<void> update(const std::stop_token& stop);
  // Deletes the oldest days if the summaries exceed both `bytes_min` and 5 % of the log database.
  Result<void> trim(std::int64_t bytes_min = 16 * 1024 * 1024);

 private:
  // Identifies the summary of one field for one day.
  struct Day {
    std::int64_t field = 0, day = 0;
    auto operator<=>(const Day&) const = default;
  };
  struct Addition {
    DayTotals hours;
    Seq last = 0;  // the last log entry that contributed to these totals
  };
  struct Cursor {
    std::int64_t id = 0;
    storage::Cursor feed;
    // These members are used while we recompute the days that included entries which became
    // invalid. `redone` lists those days, and `before` the valid entries that were already
    // summarised. We add these entries again only to those days, so that no reading counts twice.
    IntervalSet before = {};
    std::set<Day> redone = {};
  };
  // Log entries that cannot be summarised until their stream definition or boot time arrives.
  struct Waiting {
    // The number of stream definitions and boot times that were known at the last attempt to
    // summarise these entries. Another attempt is useful only after this number changes.
    std::size_t known = 0;
    IntervalSet entries = {};
  };

  SummaryWriter(storage::Connection db, std::string database)
      : db_(std::move(db)), database_(std::move(database)) {}
  static Result<SummaryWriter> open_file(const std::string& database);
  Result<void> prepare();
  Result<void> add_changed_logs(const std::stop_token& stop);
  Result<void> add_log(const FollowedLog& log, const Catalog::Log& known,
                       const std::stop_token& stop);
  Result<void> add_new_entries(const FollowedLog& log, const Catalog::Log& known, Cursor& cursor,
                               const std::stop_token& stop);
  Result<Cursor> cursor_of(const LogId& log);
  Result<void> roll_back(Cursor& cursor, Seq last);
  Result<IntervalSet> add_segment(const FollowedSegment& segment, const Catalog::Log& log,
                                  const Cursor& cursor);
  Result<void> add_part(const SegmentRows::Part& part, const Cursor& cursor);
  Result<std::int64_t> field_id(const std::string& stream, const std::string& name);
  Result<void> write_days(const Cursor& cursor);
  Result<void> write_cursor(const LogId& log, const Cursor& cursor);

  storage::Connection db_;
  std::string database_;
  std::string damaged_file_;
  bool damaged_ = false;  // summaries.db is corrupt
  std::optional<Follower> follower_;
  storage::Statement select_log_, upsert_log_, select_field_, insert_field_, select_day_,
      upsert_day_;
  // Caches the id that each field has in summaries.db, keyed by stream name and field name.
  std::map<std::pair<std::string, std::string>, std::int64_t> fields_;
  std::int64_t begins_ = 0;                  // first day that has summaries
  std::map<std::int64_t, Waiting> waiting_;  // keyed by the log's row id
  SegmentRows rows_;
  std::map<Day, Addition> days_;  // totals not yet written to the table `days`
};

}  // namespace dunlin::query
