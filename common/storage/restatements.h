#pragma once

#include "common/log/log_state.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// The table `meta` names the newest restatement of each log for tables, until the entries before
// the restatement are deleted. LogStore::restated() finds these entries.

// Notes the restatement that ends in a segment, unless a later one is known.
Result<void> note_restatement(Connection& db, const SegmentInfo& segment);
// Finds the newest restatement in the stored segments again, after a log was rolled back to `kept`.
// `before` is the state before the rollback, and `row` the id in `logs`.
Result<void> roll_back_restatement(Connection& db, const LogState& before, std::int64_t row,
                                   Seq kept);

}  // namespace dunlin::storage
