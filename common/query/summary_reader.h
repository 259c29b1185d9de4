#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "common/log/interval_set.h"
#include "common/query/catalog.h"
#include "common/query/day_totals.h"
#include "common/storage/rollbacks.h"

namespace dunlin::query {

// Reads the summaries of a log database (summary_file.h). Not thread-safe.
class SummaryReader {
 public:
  // Opens summaries.db. Returns nothing if it is missing or unreadable; queries then fall back to
  // the raw readings.
  static std::optional<SummaryReader> open(const std::string& database);

  // Begins a read transaction. The other functions see a consistent snapshot until end().
  Result<void> start();
  void end();
  // Returns the UTC, in microseconds, at which the summaries begin. Older readings are not
  // summarised.
  UtcMicros begin() const { return begin_; }

  struct Log {
    std::int64_t id = 0;
    IntervalSet taken;  // the log entries whose readings are already summarised
  };
  // Looks up which entries of `log` are summarised. Returns null if none are, or if a rollback has
  // made the summaries stale. `rollbacks` comes from read_rollbacks(). The result is valid until
  // the next start().
  Result<const Log*> find(const Catalog::Log& log,
                          const std::map<std::int64_t, storage::Rollbacks>& rollbacks);

  // Returns the first and the last UTC day with a summary of a stream; nothing if there is none.
  struct Days {
    std::int64_t first = 0, last = 0;  // days since 1970, from day_of()
  };
  Result<std::optional<Days>> days_of(const std::string& stream);

  struct SummaryField {
    std::string_view stream, name;
  };
  struct Range {
    UtcMicros first = 0, last = 0;  // the range covers whole hours
  };
  using TakeHour = std::function<Result<void>(UtcMicros hour, const Totals& totals)>;
  // Calls `take` with a field's totals for each non-empty hour in `range`, oldest first. Returns
  // `corrupt` if a summary cannot be decoded.
  Result<void> read(const Log& log, const SummaryField& field, Range range, const TakeHour& take);

 private:
  explicit SummaryReader(storage::Connection db) : db_(std::move(db)) {}
  Result<void> prepare();

  storage::Connection db_;
  storage::Statement select_log_, select_field_, select_days_;
  UtcMicros begin_ = 0;
  std::map<LogId, Log> logs_;  // the logs that find() has returned
};

}  // namespace dunlin::query
