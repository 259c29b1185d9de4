#pragma once

#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time.h"
#include "common/base/time_zone.h"
#include "common/core/log/tags.h"

namespace dunlin::query {

// The most totals that one request holds in memory, and the most rows of its answer.
inline constexpr std::size_t kSeriesLinesMax = 1'000'000;

// Selects the series whose tag `key` has one of the values. The value "" stands for no such tag.
struct TagCondition {
  std::string key;
  std::vector<std::string> values;
  bool operator==(const TagCondition&) const = default;
};

// Names one series of a stream. The views are valid only during a call.
struct SeriesName {
  std::string_view node, device;  // the id in hex, and the name
  std::string_view tags;          // as tags_json() writes them
};

// One value that is computed for each bucket. docs/guides/sql.md, "Aggregates", defines them.
struct Aggregate {
  enum class Kind {
    count,
    mean,
    min,
    max,
    sum,
    first,
    last,
    // The kinds from here on need the readings in the order of time, or all of them at once.
    increase,
    rate,       // per second
    time_mean,  // weighted by how long each value holds
    integral,   // value times hours
    duration,   // seconds in `state`, or with any value
    durations,  // a JSON object with the seconds in each state
    percentile,
  };
  Kind kind = Kind::mean;
  double percent = 50;
  std::optional<std::string> state = {};
};
// Parses a name such as "increase", "median", "percentile(95)" or "duration(open)".
Result<Aggregate> parse_aggregate(std::string_view text);

// Returns whether an end of a time range stands for "no limit": it is over 18,000 years from 1970.
constexpr bool is_open_end(UtcMicros time) {
  return time <= -(UtcMicros{1} << 59) || time >= UtcMicros{1} << 59;
}

// A question about the series of one stream. SQL's functions, the arguments of a stream's table,
// InfluxQL and the HTTP API all ask it (Reader::series()).
struct SeriesRequest {
  enum class Fill { none, null, previous, linear };

  std::string stream;
  std::vector<std::string> fields = {};  // empty: all

  // These members select series. Each condition must hold.
  std::vector<std::string> nodes = {};  // ids in hex; empty: all
  std::vector<std::string> names = {};  // names of devices; empty: all
  std::vector<TagCondition> where = {};
  // The readings to aggregate, including both ends.
  UtcMicros time_min = std::numeric_limits<UtcMicros>::min();
  UtcMicros time_max = std::numeric_limits<UtcMicros>::max();

  std::int64_t bucket = 0;   // in microseconds, counted from 1970; 0: one bucket of all readings
  int months = 0;            // if not 0, a bucket has this many months, and `bucket` is its longest
  bool from_monday = false;  // buckets are counted from the first Monday of 1970
  // If set, buckets follow the local time of this zone. They must be longer than an hour.
  std::optional<TimeZone> zone = {};
  std::int64_t offset = 0;  // moves all buckets by this many microseconds; less than `bucket`

  // Only BucketScan follows the next four members.
  Fill fill = Fill::none;
  std::vector<Aggregate> aggregates = {};  // wanted besides those that `totals` and `ends` ask for
  std::int64_t hold = 0;  // a value holds for at most this many microseconds; 0: no limit
  bool totals = true;     // whether count, mean, min, max and sum are needed

  // Whether the first and last value of each bucket are needed. Hourly summaries lack these values,
  // so such a request reads the readings, and finds nothing where retention has deleted them.
  bool ends = false;

  // If set, series that agree in these tags are aggregated together. With `by_device`, series of
  // different devices stay apart. If not set, all series stay apart.
  std::optional<std::vector<std::string>> group_by = {};
  bool by_device = false;

  // Only SeriesScan and SeriesReadings follow the members from here on.

  // If set, it replaces `group_by` and `by_device`. It returns the label of a series, or nothing to
  // leave the series out, and may be called several times for one series. The answer is sorted by
  // label. Series with equal labels are aggregated together, unless `apart` is set.
  std::function<Result<std::optional<std::string>>(const SeriesName&)> label = {};
  bool apart = false;
  bool raw_only = false;  // ignores the summaries of withheld readings
  bool reversed = false;  // the greatest label comes first

  // The nanoseconds (log/points.h) that count of the microseconds `time_min` and `time_max`.
  std::int64_t nanos_min = 0, nanos_max = 999;

  struct Bucket {
    UtcMicros first = 0, last = 0;  // both belong to the bucket
  };
  Bucket bucket_at(UtcMicros time) const;       // needs `bucket`
  std::int64_t start_of(UtcMicros time) const;  // returns the start of the time's bucket
  // Returns whether the buckets around a time consist of whole hours of UTC.
  bool has_whole_hours(UtcMicros time) const;
  // Returns whether buckets begin elsewhere than at the multiples of their length.
  bool has_calendar() const { return months > 0 || from_monday || zone || offset != 0; }

  // Sets the buckets from a duration such as "15m" or "1d", or from weeks, months or years such as
  // "1w", "3mo" or "1y". Returns `invalid_argument` for other texts.
  Result<void> set_buckets(std::string_view length, const std::optional<TimeZone>& local = {});
};

// Narrows the time range of a request to the buckets that begin in it. Returns false if none does.
bool select_buckets(SeriesRequest& request);

// Parses a positive duration such as "15m" into microseconds.
Result<std::int64_t> parse_length(std::string_view text);
Result<SeriesRequest::Fill> parse_fill(std::string_view text);

// Reads the arguments that SQL gives for buckets. An empty `bucket` stands for a single bucket.
// `options` has, in any order: an aggregate, which is appended to `aggregates`; a time zone; a kind
// of fill; "hold=DURATION"; and "by=TAG,...". Returns `invalid_argument` for anything else.
Result<void> read_arguments(std::string_view bucket, const std::vector<std::string>& options,
                            SeriesRequest& request);

}  // namespace dunlin::query
