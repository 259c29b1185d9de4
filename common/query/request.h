#pragma once

#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time.h"
#include "common/base/time_zone.h"
#include "common/log/tags.h"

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

// A question about the series of one stream. SQL's functions, the arguments of a stream's table,
// InfluxQL and the HTTP API all ask it (Reader::series()).
struct SeriesRequest {
  enum class Fill { none, null, previous };

  std::string stream;
  std::vector<std::string> fields = {};  // empty: all

  // These members select series. Each condition must hold.
  std::vector<std::string> nodes = {};  // ids in hex; empty: all
  std::vector<std::string> names = {};  // names of devices; empty: all
  std::vector<TagCondition> where = {};
  // The readings to aggregate, including both ends.
  UtcMicros time_min = std::numeric_limits<UtcMicros>::min();
  UtcMicros time_max = std::numeric_limits<UtcMicros>::max();

  std::int64_t bucket = 0;  // in microseconds, counted from 1970; 0: one bucket of all readings
  Fill fill = Fill::none;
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
  bool reversed = false;  // the greatest label comes first

  // The nanoseconds (log/points.h) that count of the microseconds `time_min` and `time_max`.
  std::int64_t nanos_min = 0, nanos_max = 999;

  std::int64_t offset = 0;  // moves all buckets by this many microseconds; less than `bucket`
  // If set, buckets follow the local time of this zone. They must be longer than an hour.
  std::optional<TimeZone> zone = {};

  struct Bucket {
    UtcMicros first = 0, last = 0;  // both belong to the bucket
  };
  Bucket bucket_at(UtcMicros time) const;       // needs `bucket`
  std::int64_t start_of(UtcMicros time) const;  // returns the start of the time's bucket
  // Returns whether the buckets around a time consist of whole hours of UTC.
  bool has_whole_hours(UtcMicros time) const;
};

}  // namespace dunlin::query
