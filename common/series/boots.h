#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/base/time/time_span.h"

namespace dunlin::series {

// Converts the provisional times of one epoch's boots to UTC.
struct Boots {
  struct Boot {
    std::int64_t offset = 0;  // UTC minus the provisional time, in microseconds
    bool anchored = true;     // otherwise the offset is 0 for now, and an anchor may change it
  };
  std::map<std::uint64_t, Boot> by_number;  // lacks the boots whose readings have no time
  std::vector<TimeSpan> estimated;          // the times at which anchors are estimates

  // Returns what to add to the times of readings with this boot, or nothing if they have no time.
  // Readings without a boot are in UTC already.
  std::optional<std::int64_t> offset(std::optional<std::uint64_t> boot) const {
    if (!boot) return 0;
    const auto found = by_number.find(*boot);
    return found == by_number.end() ? std::nullopt : std::optional(found->second.offset);
  }
  // Like offset(), but returns nothing while the offset may change. Use it to store times.
  std::optional<std::int64_t> final_offset(std::optional<std::uint64_t> boot) const {
    return is_provisional(boot) ? std::nullopt : offset(boot);
  }
  bool is_provisional(std::optional<std::uint64_t> boot) const {
    const auto found = boot ? by_number.find(*boot) : by_number.end();
    return found != by_number.end() && !found->second.anchored;
  }
};

}  // namespace dunlin::series
