#pragma once

#include "common/series/rollups/rollup_codec.h"

// Turns values into rollups, and joins rollups.
namespace dunlin::gateway {

// One value of a field, as it is stored.
struct TimedValue {
  UtcMicros time = 0;
  series::Datum value = {};
  std::size_t owner = 0;  // any number; values of different owners never share a rollup
};
// Returns the rollups of all values that a series has in some time, which come in their order.
// Rollup::field is the owner. The values that a query must judge itself stay single: the outliers
// and jumps of a counter, and those at both edges, whose neighbours only the query knows. A state
// gets a rollup for each of its changes.
std::vector<series::Rollup> roll_up_values(std::vector<TimedValue> values,
                                           series::Detail detail = series::Detail::moments);

// Sorts the rollups of a field, and joins those of one hour. The series has further values at most
// within `others`, and no join reaches across these.
std::vector<series::Rollup> join_rollups(std::vector<series::Rollup> rollups,
                                         std::span<const dunlin::TimeSpan> others);

// Returns about how many bytes the rollups of such a chunk would take in place of its readings.
std::size_t rolled_up_bytes(const series::SegmentRows& chunk);

}  // namespace dunlin::gateway
