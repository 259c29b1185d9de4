#pragma once

#include "common/base/time/time_span.h"

// Tells the two causes of a reading that is dated ahead apart: a forecast, and a live sensor whose
// clock differs from ours.
namespace dunlin {

// An input keeps a time that is up to this far ahead. That also leaves room for a machine whose
// clock has stood still for weeks.
inline constexpr std::chrono::days kDatedAheadMax{90};

// A forecast arrives at once, and spans at least this time. The readings of a live sensor arrive
// one by one, or in short batches.
inline constexpr Duration kForecastSpanMin = std::chrono::minutes(10);
// Returns whether readings that have arrived together may be a forecast.
inline bool may_be_forecast(TimeSpan times) {
  return !times.empty() &&
         static_cast<std::uint64_t>(times.last) - static_cast<std::uint64_t>(times.first) >=
             static_cast<std::uint64_t>(kForecastSpanMin.count());
}

// A live sensor's reading is the present one if its clock is at most this far ahead.
inline constexpr Duration kInexactClockMax = std::chrono::minutes(5);
// Returns whether readings that have arrived together seem to have a wrong time zone or clock.
inline bool seems_misdated(TimeSpan times, UtcMicros now) {
  constexpr Duration kZoneMax = std::chrono::hours(15);
  return !times.empty() && !may_be_forecast(times) && times.last > now + kInexactClockMax.count() &&
         times.last < now + kZoneMax.count();
}

}  // namespace dunlin
