#pragma once

#include <optional>
#include <string_view>

#include "common/base/time/time.h"
#include "common/base/time/time_zone.h"
#include "dunlin/result.h"

namespace dunlin::expression {

// The times of the week in which a rule applies (docs/reference/rules.md, "Hours").
struct Hours {
  // Local minutes of the day. A period whose end is not after its start ends on the next day.
  int from = 0, to = 0;
  unsigned days = 0x7f;  // on which a period begins; bit 0 is Monday
  TimeZone zone = {};
  bool names_zone = false;  // else `zone` is UTC

  // Reads `[between 22:00 and 06:00] [on Mon-Fri] [in ZONE]` at the start of `rest`, and removes
  // it. Returns nothing if `rest` begins otherwise, or `invalid_argument` with advice.
  static Result<std::optional<Hours>> parse(std::string_view& rest);

  struct Period {
    UtcMicros begin = 0, end = 0;  // `end` does not belong to it
  };
  // Returns the period that includes a time, or else the next one. Periods that touch count as
  // one, but `begin` and `end` are at most about a week away from `time`.
  Period period_at(UtcMicros time) const;
  // Returns whether some period lasts longer than this.
  bool has_room_for(Duration length) const;
  // Before the clock is set, each time counts, because a missed alarm is worse than an early one.
  bool includes(UtcMicros time) const {
    return time < kEarliestPlausibleUtc || period_at(time).begin <= time;
  }
};

}  // namespace dunlin::expression
