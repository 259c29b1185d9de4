#pragma once

#include <memory>
#include <mutex>
#include <unordered_map>

#include "common/series/catalog.h"
#include "common/series/scan/segment_columns.h"

namespace dunlin::series {

// The head of one log in one snapshot, decoded as if it were a single segment.
struct JoinedHead {
  struct Segment {
    std::int64_t id;
    Interval entries;
    TimeSpan times;
    bool operator==(const Segment&) const = default;
  };
  // A HeadSegment with this id, plus that of the log, stands for several of `segments`.
  static constexpr std::int64_t kIdBase = std::int64_t{1} << 62;

  std::int64_t log = 0;                // the row id
  std::vector<Segment> segments = {};  // those with readings, in order; none overlaps another
  // Null if the head cannot be joined. The columns may have further entries after `segments`.
  std::shared_ptr<const SegmentColumns> columns = {};
};

// Keeps the joined heads of a gateway's logs for all readers, from query to query
// (docs/internals/history.md, "The cache of the head"). Thread-safe.
//
// A segment with the same id and entries always has the same readings, and join() compares the
// segments of the caller's snapshot with those of the cache. So no write has to tell the cache.
class HeadCache {
 public:
  static constexpr std::size_t kBytesMax = 8 << 20;
  static constexpr int kIdleSweepsMax = 30;

  // Returns the head that the read transaction of `db` sees, and decodes only its new segments.
  // The result has no columns if the cache is full, or if the head is empty, large or damaged, or
  // has provisional times or overlapping segments. Then read the segments one by one.
  JoinedHead join(storage::Connection& db, const Catalog::Log& log);
  // Drops the heads that no query has used for kIdleSweepsMax calls. A full cache evicts nothing
  // else, because a scan of a larger fleet would then never find a head again.
  void sweep();
  std::size_t bytes() const;

 private:
  struct Kept {
    std::shared_ptr<const JoinedHead> head;
    std::size_t bytes;
    int idle_sweeps = 0;
  };
  std::shared_ptr<const JoinedHead> find(std::int64_t log);
  void replace(const JoinedHead& head);

  mutable std::mutex mutex_;
  std::unordered_map<std::int64_t, Kept> heads_;  // by log
  std::size_t bytes_ = 0;
};

}  // namespace dunlin::series
