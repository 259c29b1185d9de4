#pragma once

#include <map>

#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/storage/sqlite.h"

// A log's state says which entries are released, but not why. The table `meta` lists those that a
// purge releases. They lie between entries that must stay, and none of their readings counts. The
// list is written first, so it may name entries that are still held.
namespace dunlin::storage {

// Returns the lists of all logs that have one, or `corrupt`.
Result<std::map<LogId, IntervalSet>> read_purged(Connection& db);
// Replaces the list of a log.
Result<void> write_purged(Connection& db, const LogId& log, const IntervalSet& entries);

// Convert between a set of entries and a text without spaces. The second may return `corrupt`.
std::string intervals_text(const IntervalSet& entries);
Result<IntervalSet> intervals_from(std::string_view text);

}  // namespace dunlin::storage
