#pragma once

#include <algorithm>
#include <limits>

#include "common/base/time/time.h"

namespace dunlin {

// A range of UTC microseconds that includes both ends. The default is empty.
struct TimeSpan {
  UtcMicros first = std::numeric_limits<UtcMicros>::max();
  UtcMicros last = std::numeric_limits<UtcMicros>::min();

  bool operator==(const TimeSpan&) const = default;
  bool empty() const { return first > last; }
  bool contains(UtcMicros time) const { return time >= first && time <= last; }
  bool contains(TimeSpan other) const { return other.first >= first && other.last <= last; }
  bool overlaps(TimeSpan other) const { return !intersection(other).empty(); }
  TimeSpan intersection(TimeSpan other) const {
    return {std::max(first, other.first), std::min(last, other.last)};
  }
  void extend(TimeSpan other) {
    if (!other.empty()) *this = {std::min(first, other.first), std::max(last, other.last)};
  }
};

inline constexpr TimeSpan kAllTimes{std::numeric_limits<UtcMicros>::min(),
                                    std::numeric_limits<UtcMicros>::max()};

// Returns the sum, or the nearest value that 64 bits can hold.
inline std::int64_t saturating_add(std::int64_t a, std::int64_t b) {
  std::int64_t sum = 0;
  if (!__builtin_add_overflow(a, b, &sum)) return sum;
  return b < 0 ? kAllTimes.first : kAllTimes.last;
}

}  // namespace dunlin
