#pragma once

#include "common/core/log/entry.h"

namespace dunlin {

// Returns whether the ranges of a Lost add to the earlier declarations instead of repeating them.
// Each entry of such a log has one reading, so overlapping declarations still give an exact count.
inline bool is_incremental_loss(const std::vector<LostRange>& ranges) {
  if (ranges.size() != 1) return false;
  const LostRange& range = ranges.front();
  return range.before == Hash{} && range.after == Hash{} &&
         range.readings == range.last - range.first + 1;
}

}  // namespace dunlin
