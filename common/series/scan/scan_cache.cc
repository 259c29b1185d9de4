#include "common/series/scan/scan_cache.h"

namespace dunlin::series {

Result<std::shared_ptr<ScanCache>> ScanCache::open(storage::Connection& db,
                                                   std::shared_ptr<const HeadIndex> heads) {
  DUNLIN_ASSIGN(storage::Statement select, db.cached(R"sql(
SELECT (SELECT count(*) = 64 OR total(readings) > 0 FROM
    (SELECT readings FROM segments INDEXED BY segments_head WHERE compacted = 0 LIMIT 64)),
  EXISTS (SELECT 1 FROM history_gaps), EXISTS (SELECT 1 FROM history_series WHERE mixed))sql"));
  DUNLIN_TRY(select.step());
  auto cache = std::make_shared<ScanCache>();
  cache->has_head = select.integer(0) != 0;
  cache->has_gaps = select.integer(1) != 0;
  cache->has_mixed_series = select.integer(2) != 0;
  if (heads != nullptr) cache->head_cache = heads->cache();
  cache->older_heads_ = std::move(heads);
  return cache;
}

const HeadIndex* ScanCache::head_index(storage::Connection& db) {
  if (const auto older = std::exchange(older_heads_, nullptr)) {
    // After an outage, a query for one device must not index the backlog of the whole fleet.
    constexpr std::size_t kUnindexedBytesMax = 256 << 10;
    const Result<bool> current = heads_.emplace(*older).catch_up(db, kUnindexedBytesMax);
    if (!current.ok() || !*current) heads_.reset();
  }
  return heads_ ? &*heads_ : nullptr;
}

bool ScanCache::wants(std::int64_t segment) {
  constexpr std::size_t kBytesMax = 3 << 20, kSegmentsMax = 1000;
  if (bytes_ > kBytesMax || (segments_.size() == kSegmentsMax && !segments_.contains(segment)))
    return false;
  // A scan of points reads a segment twice.
  return ++segments_[segment].asked > 2;
}

void ScanCache::add(std::int64_t segment, std::shared_ptr<const SegmentColumns> rows) {
  bytes_ += rows->bytes();
  segments_[segment].rows = std::move(rows);
}

std::shared_ptr<const SegmentColumns> ScanCache::find(std::int64_t segment) const {
  const auto found = segments_.find(segment);
  return found == segments_.end() ? nullptr : found->second.rows;
}

}  // namespace dunlin::series
