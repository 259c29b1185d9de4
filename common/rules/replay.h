#pragma once

#include <chrono>
#include <map>

#include "common/query/query.h"
#include "common/rules/limit_tables.h"

// Runs the condition of a rule over stored readings, with the Watch that also runs on new ones. All
// times are UTC microseconds. The functions return the errors of query::SeriesScan.

namespace dunlin::manage {

// A rule that begins to run counts the readings of this period, and of its duration before.
inline constexpr Duration kStoredValuesLast = std::chrono::days(7);

struct ReplayRequest {
  const Condition& condition;
  UtcMicros from = 0, to = 0;           // both ends belong to the range
  std::vector<std::string> nodes = {};  // ids in hex; empty: all
  std::vector<std::string> names = {};  // names of devices; empty: all
  const LimitTables* limits = nullptr;
  std::chrono::milliseconds time_max{10'000};
  std::size_t series_max = 100'000;
};

// One series after its last stored reading.
struct StoredSeries {
  std::string node, device;
  Tags tags;  // see Condition::series_tags()
  Watch watch;
  FieldValues values = {};
  Verdict verdict = Verdict::clear;
  UtcMicros well_at = 0;      // the time of the newest reading with the verdict `clear`, or 0
  std::int64_t readings = 0;  // only for `missing`: how many readings are in the range
};

struct StoredState {
  std::map<std::pair<std::string, std::string>, StoredSeries> series;  // by node and series_key()
  bool cut = false;  // there are more than `series_max` series
};
// Returns the present state of each selected series that has a reading in the range. It reads the
// newest values. Of series that may be firing it also replays the last readings, as far as time
// permits, to learn how long they have met the condition. No time passes after the last reading.
Result<StoredState> read_stored_state(query::Reader& reader, const ReplayRequest& request);

struct PastEpisode {
  UtcMicros began = 0, fired = 0, ended = 0;  // `ended` is 0 if the episode lasts until `to`
  std::string value = {};                     // the value at `fired`
};
struct ReplayListener {
  std::function<void(const StoredSeries&, const PastEpisode&)> on_episode = {};
  std::function<void(StoredSeries)> on_series = {};  // follows the episodes of the series
};
// Replays all readings of the range, one series after the other. Lets the time pass until `to`.
Result<void> replay(query::Reader& reader, const ReplayRequest& request,
                    const ReplayListener& listener);

}  // namespace dunlin::manage
