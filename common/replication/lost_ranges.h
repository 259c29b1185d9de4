#pragma once

#include <vector>

#include "common/log/entry.h"
#include "common/log/interval_set.h"

namespace dunlin::replication {

// Adds a range to the lost ranges of a log. These stay sorted and never touch or overlap. If the
// range contains former ones, their readings do not count twice.
void add_lost(std::vector<LostRange>& lost, LostRange range);
// Merges neighbouring ranges, oldest first, until at most `max` are left. Prefers pairs with no
// held entries between them: the entries in such a gap were acked, so gateways have them.
void bound_lost(std::vector<LostRange>& lost, const IntervalSet& held, std::size_t max);

}  // namespace dunlin::replication
