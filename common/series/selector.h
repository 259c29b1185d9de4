#pragma once

#include <algorithm>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time_span.h"
#include "common/core/log/tags.h"
#include "dunlin/sql.h"

namespace dunlin::series {

using Value = SqlValue;

// The reason of `invalid_argument` for an unknown stream, field or tag.
inline constexpr const char* kNoSuchStream = "no_such_stream";

inline constexpr std::int64_t kHourMicros = 3'600'000'000;
inline constexpr std::int64_t kDayMicros = 24 * kHourMicros;

// Converts a time to whole days since 1970-01-01 UTC, rounding down.
constexpr std::int64_t day_of(UtcMicros time) {
  return time / kDayMicros - (time % kDayMicros < 0 ? 1 : 0);
}

// A time beyond this one, over 18,000 years from 1970, stands for "no limit".
inline constexpr UtcMicros kTimeLimit = (UtcMicros{1} << 59) - 1;
constexpr bool is_open_end(UtcMicros time) {
  return time < -kTimeLimit || time > kTimeLimit;
}
// A duration that stands for "no limit". Adding it to a time within the limit cannot overflow.
inline constexpr std::int64_t kAnyDistance = std::int64_t{1} << 61;

using dunlin::TimeSpan;

// Selects the series whose tag `key` has one of the values. The value "" stands for no such tag.
struct TagCondition {
  std::string key;
  std::vector<std::string> values;
  bool operator==(const TagCondition&) const = default;
};

inline bool matches(const Tags& tags, const std::vector<TagCondition>& conditions) {
  return std::ranges::all_of(conditions, [&tags](const TagCondition& condition) {
    return std::ranges::count(condition.values, tag_value(tags, condition.key)) > 0;
  });
}

// Names one series of a stream. The views are valid only during a call.
struct SeriesName {
  std::string_view node, device;  // the id in hex, and the name
  std::string_view tags;          // as tags_json() writes them
};

// Selects series of a stream and a range of time, and forms groups. Each condition must hold.
struct Selector {
  std::vector<std::string> nodes = {};  // ids in hex; empty: all
  std::vector<std::string> names = {};  // names of devices; empty: all
  std::vector<TagCondition> where = {};
  UtcMicros time_min = std::numeric_limits<UtcMicros>::min();  // both ends belong to the range
  UtcMicros time_max = std::numeric_limits<UtcMicros>::max();
  // The nanoseconds (log/points.h) that count of the microseconds `time_min` and `time_max`.
  std::int64_t nanos_min = 0, nanos_max = 999;

  // Returns the label of a series, or nothing to leave the series out. It may run several times
  // for one series. Series with equal labels form a group, and groups come sorted by label. Without
  // this function, each series is a group.
  std::function<Result<std::optional<std::string>>(const SeriesName&)> label = {};
  bool reversed = false;  // the greatest label comes first

  TimeSpan range() const { return {time_min, time_max}; }
};

}  // namespace dunlin::series
