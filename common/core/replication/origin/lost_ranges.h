#pragma once

#include <vector>

#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"

namespace dunlin::replication {

// The maximum number of ranges in one report of lost entries.
inline constexpr std::size_t kLostRangesMax = 64;

// Inserts a range of lost entries into the sorted list `lost`, merging ranges that touch or
// overlap. If the new range contains listed ranges, its count of readings must already include
// theirs.
void add_lost(std::vector<LostRange>& lost, LostRange range);
// Shortens a list of lost entry ranges to at most `max` by merging neighbours, oldest first. The
// entries between two merged ranges count as lost too. So it prefers neighbours that have no stored
// entries (`held`) between them.
void bound_lost(std::vector<LostRange>& lost, const IntervalSet& held, std::size_t max);

}  // namespace dunlin::replication
