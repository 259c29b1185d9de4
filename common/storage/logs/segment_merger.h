#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "common/core/log/stored.h"
#include "common/storage/logs/merge_policy.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Finds small segments in a LogStore's database and builds the large segment that replaces them.
// Only reads; the store writes the result. One step scans at most 512 segments and decodes about
// one full segment's worth of data.
class SegmentMerger {
 public:
  explicit SegmentMerger(MergePolicy policy) : policy_(std::move(policy)), queue_(policy_.fan_in) {}
  Result<void> prepare(Connection& db);

  // The store calls these functions to tell the merger how its logs change.
  void opened(const LogId& log, std::uint64_t segments, std::uint64_t bytes) {
    queue_.add(log, segments, bytes);
  }
  void committed(const Changes& changes, std::span<const WriteOutcome> outcomes);
  // Protects the segments up to entry `last` from merging for the next 64 commits, because they may
  // be about to be deleted. A deletion removes only whole segments, so it would miss a merged one.
  void listed(const LogId& log, Seq last) {
    Listed& known = listed_[log];
    // Segments that an earlier call excluded from merging stay excluded.
    const Seq before = commits_ < known.until_commit ? known.last : 0;
    known = {std::max(last, before), commits_ + kListedCommits};
  }

  // Returns the next log that is due for compaction, or null.
  const LogId* due() const { return queue_.next(); }
  std::size_t logs_due() const { return queue_.due(); }
  // Removes a log from the merge queue without merging anything.
  void pass(const LogId& log) { queue_.looked(log, queue_.from(log), true); }

  struct Replacement {
    std::vector<StoredSpan> gone;
    // The replaced segment that arrived last. The merged segment reuses its database row.
    StoredSpan into;
    // The new segment. Empty if none is needed, because other segments contain all the removed
    // entries.
    std::optional<SegmentRecord> merged;
  };
  // Returns the next merge for `log`, whose id in the table `logs` is `row`. Returns nothing when
  // this pass over the log is finished. Skips damaged segments. `acked` holds the acknowledged
  // entries if this is one of the node's own data logs, and is null otherwise.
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

  MergePolicy policy_;
  MergeQueue queue_;
  std::map<LogId, Listed> listed_;
  std::uint64_t commits_ = 0;
  Statement select_window_, select_body_;
};

}  // namespace dunlin::storage
