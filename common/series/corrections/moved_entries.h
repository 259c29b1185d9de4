#pragma once

#include <span>

#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"
#include "common/storage/sqlite.h"

namespace dunlin::series {

// The entries that the repair of a restored agent has moved into one log. They are out of order,
// and their own clocks are those of the move. Not thread-safe.
class MovedEntries {
 public:
  using Clock = std::pair<Seq, Hlc>;  // when an entry was first written

  // Learns of the stored entries up to `seq`, unless it has already. Errors are those of SQLite.
  Result<void> read(storage::Connection& db, const LogId& log, Seq seq);
  // The result is ascending, and valid until the next read().
  std::span<const Clock> among(Interval entries) const;
  // Returns the last moved entry, or the first of a later moved loss; 0 if nothing has moved.
  Seq last() const { return last_; }
  Hlc moved_at() const { return moved_at_; }  // of last()

 private:
  Result<void> read_lineages(storage::Connection& db, const LogId& log);

  std::vector<Clock> clocks_;
  Seq known_ = 0, control_read_ = 0, last_ = 0;
  Hlc moved_at_{};
};

}  // namespace dunlin::series
