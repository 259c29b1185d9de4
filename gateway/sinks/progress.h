#pragma once

#include "gateway/sinks/quota.h"
#include "gateway/sinks/stored_logs.h"

namespace dunlin::gateway {

// both() returns the intersection of `a` and `b`. without() returns the entries that only `a` has.
IntervalSet both(IntervalSet a, const IntervalSet& b);
IntervalSet without(IntervalSet a, const IntervalSet& b);

// How far a sink has delivered one log. The sink saves this in its ProgressFile.
struct Progress {
  IntervalSet taken;            // entries that the output holds, as far as we know
  IntervalSet skipped;          // entries older than the sink that no replay has asked for
  IntervalSet replayed;         // entries that a replay has asked for; they are sent last
  IntervalSet to_erase;         // the output must delete these entries before it gets them again
  IntervalSet replaced;         // entries that a rollback replaced; a backup may have the old ones
  std::uint64_t rollbacks = 0;  // how often the log was rolled back
  // Of the delivered entries that the gateway still stores. The count may be too high once some of
  // these entries have been erased or deleted.
  RefusedReadings refused = {};
  IntervalSet lost = {};     // entries that lost readings while they waited for the output
  IntervalSet partial = {};  // entries that the output got without some of their readings
  // Of the entries that wait, because the output has objected to them.
  RefusedReadings objected = {};

  bool operator==(const Progress&) const = default;
  // Returns those of `entries` that the output should have, but lacks.
  IntervalSet undelivered(const IntervalSet& entries) const {
    return without(without(entries, skipped), without(taken, to_erase));
  }
};
using ProgressByLog = std::map<LogId, Progress>;

// The SQLite file in which a sink keeps its progress (docs/internals/sinks.md). Not thread-safe.
class ProgressFile {
 public:
  // Opens the file and reads it into `progress`. A new file instead gets the contents of
  // `progress`. A damaged file is set aside and logged, and `progress` is then empty.
  static Result<ProgressFile> open(const std::string& path, ProgressByLog& progress);
  // Replaces the rows of these logs, durably and in one transaction.
  Result<void> save(const ProgressByLog& changed);
  // These two read and extend the list of what devices have made the output create.
  Result<std::vector<Quota::Charge>> charges();
  Result<void> add_charges(const std::vector<Quota::Charge>& charges);
  // Returns a named timestamp, or 0 if it was never set. "added" is when the file was created.
  Result<UtcMicros> time(std::string_view name);
  Result<void> set_time(std::string_view name, UtcMicros time);
  // Returns a named text, or "" if it was never set.
  Result<std::string> text(std::string_view name);
  Result<void> set_text(std::string_view name, std::string_view value);

 private:
  explicit ProgressFile(storage::Connection db) : db_(std::move(db)) {}
  static Result<ProgressFile> open_once(const std::string& path, ProgressByLog& progress);
  Result<void> write_rows(const ProgressByLog& changed);
  Result<ProgressByLog> read_rows();

  storage::Connection db_;
};

}  // namespace dunlin::gateway
