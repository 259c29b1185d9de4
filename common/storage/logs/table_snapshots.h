#pragma once

#include "common/core/log/log_state.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// A snapshot in a log of table changes makes all earlier entries obsolete, and those of the
// other logs that it names.
// The table `meta` records each log's newest snapshot until those entries are deleted.
// LogStore::obsolete_segments() finds them.

// If `segment` completes a snapshot of table changes, records it as the log's newest snapshot,
// unless a later one is already recorded.
Result<void> note_snapshot(Connection& db, const SegmentInfo& segment);
// Rescans a log for its newest snapshot of table changes after a rollback to entry `kept`. `before`
// is the state before the rollback, and `row` the id in `logs`.
Result<void> roll_back_snapshot(Connection& db, const LogState& before, std::int64_t row, Seq kept);

}  // namespace dunlin::storage
