#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time.h"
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

// A question about the series of one stream. SQL's functions, the arguments of a stream's table and
// the HTTP API all ask it (Reader::series()).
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

  std::int64_t start_of(UtcMicros time) const;  // returns the start of the time's bucket
};

}  // namespace dunlin::query
