#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin {

// A time zone: maps each point in time to a UTC offset. Immutable and thread-safe.
class TimeZone {
 public:
  TimeZone() = default;  // constructs the zone UTC

  // Accepts a name of the system's tz database ("Europe/Berlin"), "local" for this machine's zone,
  // a fixed offset ("+01:00", "UTC-5", "UTC"; positive is east of Greenwich), or a POSIX rule
  // ("CET-1CEST,M3.5.0,M10.5.0/3"). Returns `not_found` for an unknown zone name and
  // `invalid_argument` for other bad input.
  static Result<TimeZone> from(std::string_view name);

  // Converts local time to UTC, both in seconds since 1970. For a time that repeats when daylight
  // saving ends, returns the first occurrence. For a skipped time, uses the earlier offset.
  //
  // Within a day of such an end, sets `*repeats_after`: to the distance of the second occurrence,
  // or to zero if the time has none.
  std::int64_t to_utc(std::int64_t local, std::optional<Duration>* repeats_after = nullptr) const;
  // Returns the offset in seconds at a UTC time in seconds; positive east of Greenwich.
  std::int64_t offset_at(std::int64_t utc) const;

 private:
  struct Rules;
  std::shared_ptr<const Rules> rules_;  // null for UTC
};

// Returns the name of this machine's zone, since "local" means another one on other nodes. Returns
// "" if the system does not tell it.
std::string local_zone_name();

}  // namespace dunlin
