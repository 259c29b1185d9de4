#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "common/base/time.h"
#include "common/log/segment.h"

namespace dunlin::storage {

// Chooses which stored segments to merge.
//
// A device that flushes every reading stores a signature, a header and a database row with each
// one. Consecutive segments can become one segment under the signature of the last; no hash
// changes. Merging early rewrites the same bytes often, and merging late fills the disk with
// signatures.
//
// So we let `fan_in` small segments gather at the end of a log and then merge backwards. The merge
// includes an older segment only if that is no heavier than all newer ones together, so sizes grow
// as in a binary counter. Each reading is rewritten at most log2(4096 / fan_in) + 1 times, and at
// most a dozen medium segments follow the large ones of a log. Runs that cannot grow, because a gap
// or a large segment follows, merge at an eighth of `fan_in`.
struct CompactionPolicy {
  std::size_t fan_in = 64;
  // Longest time that the readings of one segment may span, because retention by age deletes whole
  // segments. Absent = no bound.
  std::map<Track, Duration> span_max = {};
};

// A stored segment, as described by its index columns.
struct StoredSpan {
  std::int64_t id = 0;  // grows in the order of arrival
  Seq first = 0;
  Seq last = 0;
  std::uint64_t bytes = 0;  // encoded
  std::uint64_t readings = 0;
  UtcMicros time_min = 0;
  UtcMicros time_max = -1;
  // Set only for this node's own logs. `acked`: gateways acknowledged the whole segment.
  // `on_its_way`: they acknowledged only a part of it, or later entries. Compaction skips the
  // latter: a partly acknowledged segment can be deleted neither as delivered nor as lost.
  bool acked = false;
  bool on_its_way = false;

  std::uint64_t entries() const { return last - first + 1; }
  // Returns whether the segment is far below every limit.
  bool small() const;
};

// The next action for some segments of a log.
struct MergeChoice {
  std::size_t begin = 0;  // merge [begin, end); equal = merge nothing
  std::size_t end = 0;
  Seq resume = 0;  // sequence number at which the next look starts
};

// Chooses what to merge among consecutive segments of a log. `spans` are ordered by (first, last),
// and none contains another. `tail`: the last one is the end of the log. Pure and O(n).
MergeChoice choose_merge(std::span<const StoredSpan> spans, bool tail, std::size_t fan_in,
                         std::optional<Duration> span_max);

// Returns the indices of segments that another segment contains; `spans` as above. They appear when
// a peer merged its segments and sends more entries than we lacked.
std::vector<std::size_t> contained(std::span<const StoredSpan> spans);

// Remembers which logs may have segments to merge, and from which sequence number on.
class CompactionQueue {
 public:
  explicit CompactionQueue(std::size_t fan_in) : fan_in_(fan_in) {}

  // Adds a log when the database is opened.
  void add(const LogId& log, std::uint64_t segments, std::uint64_t bytes);
  void stored(const LogId& log, Seq first, std::uint64_t bytes);
  // Forgets entries beyond `last`, which were rolled back.
  void rolled_back(const LogId& log, Seq last);

  // Returns a log that may have something to merge; null if there is none. Valid until the next
  // call.
  const LogId* next() const { return due_.empty() ? nullptr : &*due_.begin(); }
  std::size_t due() const { return due_.size(); }
  Seq from(const LogId& log) { return marks_[log].from; }
  // Records that the compactor will continue `log` at sequence number `resume`. If `over` is true,
  // removes the log from the queue of logs that wait for compaction.
  void looked(const LogId& log, Seq resume, bool over);

 private:
  struct Mark {
    Seq from = 1;
    std::size_t fresh = 0;  // small segments since the last look
  };
  std::size_t fan_in_;
  std::map<LogId, Mark> marks_;  // of logs with new segments, or due ones
  std::set<LogId> due_;
};

}  // namespace dunlin::storage
