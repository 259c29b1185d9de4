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

// November 2023. A clock that shows an earlier time is assumed to be unset.
inline constexpr UtcMicros kEarliestPlausibleUtc = 1'700'000'000'000'000;
// The latest time that fits into a hybrid logical clock: the year 10889.
inline constexpr UtcMicros kLatestUtc = ((UtcMicros{1} << 48) - 1) * 1000;

// Says why a node trusts its clock in this boot. NodeClock decides it.
enum class ClockSource : std::uint8_t {
  none,         // the clock may be stale, so new readings get provisional times
  unconfirmed,  // the node has settled on its own clock, or on an unconfirmed gateway's
  gateway,      // the node follows a confirmed gateway
  set,          // a person or NTP has set the system clock, but NTP does not keep it
  ntp,          // NTP keeps the system clock
  hardware,     // the gateway's hardware clock agrees with its system clock
};

// The current time, which the runtime or the simulator passes to every call of the replication
// core.
struct Moment {
  Instant mono;       // monotonic time, which never jumps
  UtcMicros utc = 0;  // the node's clock, which may jump
  ClockSource source = ClockSource::ntp;
  // What the boot's anchor adds to provisional times. Those count on from the system clock's first
  // value in this boot, so it is 0 while the source is `none`.
  Duration anchor_offset{};
  Duration uncertainty = std::chrono::seconds(1);  // of `utc`, against its source
  // Nothing has vouched for the clock, although NTP has had time to answer. A reading that is dated
  // ahead of `utc` then probably has the true time, unless it is a forecast (dated_ahead.h).
  bool probably_behind = false;

  // Returns whether `utc` is final for the readings that get it.
  bool synchronised() const { return source != ClockSource::none; }
  bool confirmed() const { return source >= ClockSource::gateway; }
  // Returns whether `utc` may be right. It is then good enough for anything that is not stored.
  bool plausible() const { return utc >= kEarliestPlausibleUtc; }
};

}  // namespace dunlin
