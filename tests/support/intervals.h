#pragma once

#include "common/core/log/interval_set.h"

namespace dunlin::test {

inline IntervalSet set_of(std::initializer_list<Interval> intervals) {
  IntervalSet set;
  for (const Interval& interval : intervals) set.insert(interval);
  return set;
}

}  // namespace dunlin::test
