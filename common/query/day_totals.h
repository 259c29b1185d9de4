#pragma once

#include <array>

#include "common/query/aggregate.h"

namespace dunlin::query {

inline constexpr std::int64_t kHourMicros = 3'600'000'000;
inline constexpr std::int64_t kDayMicros = 24 * kHourMicros;

// Converts a time to whole days since 1970-01-01 UTC, rounding down.
constexpr std::int64_t day_of(UtcMicros time) {
  return time / kDayMicros - (time % kDayMicros < 0 ? 1 : 0);
}

// The hourly aggregates of one field for one UTC day. An hour without values has count 0.
using DayTotals = std::array<Totals, 24>;

// Encodes a day for the table `days` (docs/reference/log_format.md, "Summaries").
Bytes encode_day(const DayTotals& day);
// Inverse of encode_day(). Returns `malformed` or `truncated` for invalid input.
Result<DayTotals> decode_day(ByteView bytes);

}  // namespace dunlin::query
