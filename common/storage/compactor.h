#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "common/log/stored.h"
#include "common/storage/compaction.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Finds small segments in a LogStore's database and builds the large segment that replaces them.
// Only reads; the store writes the result. One step looks at 512 segments at most, and decodes
// little more than fits into one segment.
class Compactor {
 public:
  explicit Compactor(CompactionPolicy policy)
      : policy_(std::move(policy)), queue_(policy_.fan_in) {}
  Result<void> prepare(Connection& db);

  // The store calls these functions to tell the compactor how its logs change.
  void opened(const LogId& log, std::uint64_t segments, std::uint64_t bytes) {
    queue_.add(log, segments, bytes);
  }
  void committed(const Changes& changes, std::span<const WriteOutcome> outcomes);
  // Notes that the store listed the segments up to `last` for a Release. A Release names whole
  // segments, so the compactor leaves these alone for the next 64 commits. A Release that comes
  // even later may miss merged segments; the next listing includes them.
  void listed(const LogId& log, Seq last) {
    Listed& known = listed_[log];
    const Seq before = commits_ < known.until_commit ? known.last : 0;  // of an earlier listing
    known = {std::max(last, before), commits_ + kListedCommits};
  }

  // Returns a log to look at; null if there is none.
  const LogId* due() const { return queue_.next(); }
  std::size_t logs_due() const { return queue_.due(); }
  // Skips a due log and leaves its segments as they are.
  void pass(const LogId& log) { queue_.looked(log, queue_.from(log), true); }

  struct Replacement {
    std::vector<StoredSpan> gone;
    StoredSpan into;                      // replaced by `merged`; the segment that arrived last
    std::optional<SegmentRecord> merged;  // empty if other segments already contain all of `gone`
  };
  // Returns the next replacement in the due log, whose table row has the id `row`. Returns nothing
  // when this look is over; other logs may be due. Leaves segments that do not read back as they
  // are. `acked` is for own data logs; null for all others.
  Result<std::optional<Replacement>> next(const LogId& log, std::int64_t row,
                                          const IntervalSet* acked);

 private:
  void rolled_back(const LogId& log, Seq last) {
    queue_.rolled_back(log, last);
    listed_.erase(log);
  }

  static constexpr std::uint64_t kListedCommits = 64;
  struct Listed {
    Seq last = 0;
    std::uint64_t until_commit = 0;
  };

  Result<std::vector<StoredSpan>> window(std::int64_t row, Seq from);
  Result<Replacement> merge(const LogId& log, std::span<const StoredSpan> spans);
  Result<Bytes> body(const StoredSpan& span);

  CompactionPolicy policy_;
  CompactionQueue queue_;
  std::map<LogId, Listed> listed_;
  std::uint64_t commits_ = 0;
  Statement select_window_, select_body_;
};

}  // namespace dunlin::storage
