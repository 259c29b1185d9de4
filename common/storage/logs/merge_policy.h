#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/segment.h"

namespace dunlin::storage {

// Chooses which stored segments to merge.
//
// A device that flushes every reading stores a signature, a header and a database row with each
// one. Consecutive segments can become one segment under the signature of the last; no hash
// changes. Merging early rewrites the same bytes often, and merging late fills the disk with
// signatures.
//
// Merging starts once `fan_in` small segments have accumulated at the end of a log. An older
// segment is included only if it is no larger than all newer ones together, so sizes roughly
// double. Each reading is thus rewritten at most log2(4096 / fan_in) + 1 times. Before a gap or a
// large segment, no more segments accumulate, so the threshold there is fan_in / 8.
struct MergePolicy {
  std::size_t fan_in = 64;
  // Limits the time span of a merged segment for each kind of log (track); unlisted tracks have no
  // limit. Only whole segments can be deleted, so a long span would keep old readings too long.
  std::map<Track, Duration> span_max = {};
};

// The metadata of a stored segment, without its contents.
struct StoredSpan {
  std::int64_t id = 0;  // segment ids grow in the order of arrival
  Seq first = 0;
  Seq last = 0;
  std::uint64_t bytes = 0;  // encoded size
  std::uint64_t readings = 0;
  UtcMicros time_min = 0;
  UtcMicros time_max = -1;
  // True if this node wrote the segment and gateways have acknowledged all of it.
  bool acked = false;
  // True if this node wrote the segment and gateways have acknowledged only a part of it, or later
  // entries. It is not merged yet, because a merged segment should not mix delivered and
  // undelivered entries.
  bool on_its_way = false;

  std::uint64_t entries() const { return last - first + 1; }
  // Returns whether the segment is small enough to be worth merging.
  bool small() const;
};

// Which segments to merge next, and where to resume scanning afterwards.
struct MergeChoice {
  // Merge the segments with the indices [begin, end). The range is empty if there is nothing to
  // merge.
  std::size_t begin = 0;
  std::size_t end = 0;
  Seq resume = 0;  // sequence number at which the next scan starts
};

// Chooses which of a log's consecutive segments to merge, in O(n). `spans` must be sorted by
// (first, last), and none may contain another. Set `tail` if they reach the end of the log.
MergeChoice choose_merge(std::span<const StoredSpan> spans, bool tail, std::size_t fan_in,
                         std::optional<Duration> span_max);

// Returns the indices of redundant segments, whose entries all lie within another segment. This
// happens when a peer sends a merged segment. `spans` must be ordered by (first, last).
std::vector<std::size_t> contained(std::span<const StoredSpan> spans);

// Remembers which logs may have segments to merge, and from which sequence number on.
class MergeQueue {
 public:
  explicit MergeQueue(std::size_t fan_in) : fan_in_(fan_in) {}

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
  // Records that the merger will continue `log` at sequence number `resume`. If `over` is true,
  // removes the log from the queue of logs that wait for a merge.
  void looked(const LogId& log, Seq resume, bool over);

 private:
  struct Mark {
    Seq from = 1;
    std::size_t fresh = 0;  // small segments stored since the last scan
  };
  std::size_t fan_in_;
  std::map<LogId, Mark> marks_;  // scan state of logs that have new segments or await a merge
  std::set<LogId> due_;
};

}  // namespace dunlin::storage
