#pragma once

#include <memory>
#include <unordered_map>

#include "common/series/scan/head_cache.h"
#include "common/series/scan/head_index.h"
#include "common/storage/history/history.h"

namespace dunlin::series {

// What the scans of one read transaction on a gateway share. A query for a hundred streams has a
// hundred scans, and each would look for the same gaps and decode the same segments.
class ScanCache {
 public:
  // `heads` must be older than the transaction, or null. Errors are those of SQLite.
  static Result<std::shared_ptr<ScanCache>> open(storage::Connection& db,
                                                 std::shared_ptr<const HeadIndex> heads);

  // Returns an index of all head segments of this transaction, or null if there is none.
  const HeadIndex* head_index(storage::Connection& db);

  // Each of these is false only if there is none.
  bool has_head = true, has_gaps = true, has_mixed_series = true;

  std::shared_ptr<HeadCache> head_cache;  // null without `heads`
  JoinedHead joined;  // the last result of HeadCache::join(), which the Resolver reads

  // Returns whether a head segment is worth decoding whole, because several scans have asked.
  bool wants(std::int64_t segment);
  // The cache takes a few megabytes at most.
  void add(std::int64_t segment, std::shared_ptr<const SegmentColumns> rows);
  std::shared_ptr<const SegmentColumns> find(std::int64_t segment) const;

 private:
  struct Segment {
    int asked = 0;
    std::shared_ptr<const SegmentColumns> rows = {};
  };
  std::unordered_map<std::int64_t, Segment> segments_;
  std::size_t bytes_ = 0;
  std::shared_ptr<const HeadIndex> older_heads_;  // null once a scan has asked for the index
  std::optional<HeadIndex> heads_;
};

}  // namespace dunlin::series
