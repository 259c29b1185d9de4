#pragma once

#include <optional>
#include <set>

#include "common/series/corrections/correction.h"
#include "gateway/sinks/batch.h"

namespace dunlin::gateway {

struct TimeSpan {
  UtcMicros first = std::numeric_limits<UtcMicros>::min();  // both ends belong to the span
  UtcMicros last = std::numeric_limits<UtcMicros>::max();
  bool operator==(const TimeSpan&) const = default;
};

// Selects readings that only an output still has, in a form that every engine understands.
struct Selection {
  std::string stream;
  Entries entries;
  TimeSpan times = {};  // unless it is unbounded, it leaves out readings without a time
  std::vector<series::TagCondition> tags = {};
};

using FieldNames = std::set<std::string>;

// Returns the span of the readings that have a time; `first` exceeds `last` if none has.
TimeSpan span_of(const std::vector<Block>& blocks);

}  // namespace dunlin::gateway
