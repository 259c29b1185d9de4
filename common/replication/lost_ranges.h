#pragma once

#include <vector>

#include "common/log/entry.h"
#include "common/log/interval_set.h"

namespace dunlin::replication {

// Inserts a range into the sorted list `lost`, and merges ranges that touch or overlap.
// `range.readings` must already include the readings of any listed range that `range` contains.
void add_lost(std::vector<LostRange>& lost, LostRange range);
// Merges neighbouring ranges, oldest first, until at most `max` remain. A merge also declares the
// entries in between lost, so it prefers ranges with no locally stored (`held`) entries between
// them.
void bound_lost(std::vector<LostRange>& lost, const IntervalSet& held, std::size_t max);

}  // namespace dunlin::replication
