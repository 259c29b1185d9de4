#pragma once

#include <algorithm>

#include "common/base/time/time.h"

namespace dunlin {

// An exponential back-off: each pause is twice as long as the one before, from `first` up to `max`.
// The caller keeps the last pause.
struct Backoff {
  Duration first, max;

  // Returns the pause that follows `previous`. Pass zero to get the first one.
  constexpr Duration after(Duration previous) const {
    return std::min(std::max(2 * previous, first), max);
  }
};

}  // namespace dunlin
