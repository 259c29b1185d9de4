#pragma once

#include <map>
#include <memory>
#include <mutex>

#include "common/series/corrections/resolver.h"
#include "common/series/scan/segment_columns.h"

namespace dunlin::series {

// Keeps the small segments of a gateway's head decoded, for all readers and from query to query
// (docs/internals/history.md, "The cache of the head"). Thread-safe.
//
// A segment with the same id and entries always has the same readings. Each query lists the
// segments of its own snapshot, and asks only for these. So no write makes the cache wrong.
class HeadCache {
 public:
  static constexpr std::size_t kBytesMax = 8 << 20;
  static constexpr int kIdleSweepsMax = 30;

  // Returns null if the cache lacks the segment.
  std::shared_ptr<const SegmentColumns> find(const HeadSegment& segment);
  // Returns whether the cache has any segment of a log. Takes a row id.
  bool has_log(std::int64_t log) const;
  // Decodes `segment.body`, and keeps the result in place of the segments that were merged into it.
  // Returns null if the segment is large or damaged, or if the cache is full. A full cache evicts
  // nothing, because a scan of a larger head would then never find a segment again.
  std::shared_ptr<const SegmentColumns> add(const HeadSegment& segment);
  // Drops the segments that no query has used for kIdleSweepsMax calls.
  void sweep();
  std::size_t bytes() const;

 private:
  struct Key {
    std::int64_t log;
    Seq first, last;
    auto operator<=>(const Key&) const = default;
  };
  struct Kept {
    std::int64_t id;
    std::shared_ptr<const SegmentColumns> columns;
    std::size_t bytes;
    int idle_sweeps = 0;
  };
  using Segments = std::map<Key, Kept>;
  Segments::iterator drop(Segments::iterator segment);

  mutable std::mutex mutex_;
  Segments segments_;
  std::size_t bytes_ = 0;
};

}  // namespace dunlin::series
