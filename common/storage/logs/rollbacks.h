#pragma once

#include <map>

#include "common/core/log/interval_set.h"
#include "common/core/log/limits.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Counts how often a log was rolled back, which removes its newest entries. A consumer that sees
// the count change must assume that the entries after `kept` were deleted or replaced.
struct Rollbacks {
  std::uint64_t times = 0;
  Seq kept = kSeqMax;  // entries up to this number were never replaced
  bool operator==(const Rollbacks&) const = default;
};

// Records which entries of a log a consumer has processed. The consumer stores its cursors together
// with the data that it derives, in the same transaction. A cursor stays valid after compaction,
// retention and restarts.
struct Cursor {
  IntervalSet taken;
  std::uint64_t rollbacks = 0;  // how often the log had been rolled back when it was read
};

// Returns the rollbacks by logs.id, for logs that had any.
Result<std::map<std::int64_t, Rollbacks>> read_rollbacks(Connection& db);
// Records that a log was truncated after entry `last`.
Result<void> note_rollback(Connection& db, std::int64_t log, Seq last);

}  // namespace dunlin::storage
