#pragma once

#include <chrono>
#include <cstdint>

namespace dunlin {

using Duration = std::chrono::microseconds;

// The clock type of the deterministic replication core. It has no now(), so the core cannot read
// the time itself. The runtime or the simulator passes the time in.
struct CoreClock {
  using duration = Duration;
  using rep = duration::rep;
  using period = duration::period;
  using time_point = std::chrono::time_point<CoreClock>;
  static constexpr bool is_steady = true;
};
using Instant = CoreClock::time_point;

// Microseconds since 1970 UTC.
using UtcMicros = std::int64_t;
inline constexpr UtcMicros kUtcDay = 86'400'000'000;

// The current time, which the runtime or the simulator passes to every call of the replication
// core.
struct Moment {
  Instant mono;              // monotonic time, which never jumps
  UtcMicros utc = 0;         // wall-clock time, which may jump
  bool synchronised = true;  // false: do not trust `utc` (no clock battery, no NTP yet)
};

// November 2023. A clock that shows an earlier time is assumed to be unset.
inline constexpr UtcMicros kEarliestPlausibleUtc = 1'700'000'000'000'000;
// The latest time that fits into a hybrid logical clock: the year 10889.
inline constexpr UtcMicros kLatestUtc = ((UtcMicros{1} << 48) - 1) * 1000;

}  // namespace dunlin
