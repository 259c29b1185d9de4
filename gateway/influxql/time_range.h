#pragma once

#include <algorithm>
#include <limits>

#include "gateway/influxql/statement.h"

namespace dunlin::influxql {

// Nanoseconds since 1970, including both ends.
struct TimeRange {
  static constexpr std::int64_t kOpenMin = std::numeric_limits<std::int64_t>::min();
  static constexpr std::int64_t kOpenMax = std::numeric_limits<std::int64_t>::max();
  std::int64_t min = kOpenMin, max = kOpenMax;

  bool is_open() const { return min == kOpenMin && max == kOpenMax; }
  TimeRange within(TimeRange other) const {
    return {std::max(min, other.min), std::min(max, other.max)};
  }
};

// A WHERE clause, split into its conditions on the time and the rest.
struct Where {
  TimeRange range;
  std::optional<Expr> rest;  // has names, but no calls
};
// As in InfluxDB, a condition on the time limits the whole statement, even beside an OR. Returns
// `invalid_argument` if two sides of an OR have one, or if a condition makes no sense.
Result<Where> split_condition(const Statement& statement, std::int64_t now);

// Computes a time or a duration, such as now() - 1h or '2026-01-31T12:00:00Z'. Texts without an
// offset are local times of the statement's zone.
Result<std::int64_t> time_of(const Expr& expr, const Statement& statement, std::int64_t now);

bool is_time(const Expr& expr);  // returns whether an expression is the name `time`

// Converts nanoseconds to microseconds, rounding down.
inline std::int64_t micros_of(std::int64_t nanos) {
  return nanos / 1000 - (nanos % 1000 < 0 ? 1 : 0);
}
// Converts microseconds to nanoseconds, or to the nearest open end if they do not fit.
inline std::int64_t nanos_of(std::int64_t micros) {
  std::int64_t nanos = 0;
  if (!__builtin_mul_overflow(micros, 1000, &nanos)) return nanos;
  return micros < 0 ? TimeRange::kOpenMin : TimeRange::kOpenMax;
}

}  // namespace dunlin::influxql
