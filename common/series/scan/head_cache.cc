#include "common/series/scan/head_cache.h"

#include "common/base/request_budget.h"

namespace dunlin::series {

std::shared_ptr<const SegmentColumns> HeadCache::find(const HeadSegment& segment) {
  const std::scoped_lock lock(mutex_);
  const auto found = segments_.find({segment.log->id, segment.entries.first, segment.entries.last});
  if (found == segments_.end() || found->second.id != segment.id) return nullptr;
  found->second.idle_sweeps = 0;
  return found->second.columns;
}

bool HeadCache::has_log(std::int64_t log) const {
  const std::scoped_lock lock(mutex_);
  const auto first = segments_.lower_bound({log, 0, 0});
  return first != segments_.end() && first->first.log == log;
}

std::shared_ptr<const SegmentColumns> HeadCache::add(const HeadSegment& segment) {
  // A large segment is cheap for each reading, and a query decodes only a few of its fields.
  constexpr std::size_t kBodyBytesMax = 8 << 10;
  // With less room, we might often decode a segment whole that then does not fit.
  constexpr std::size_t kRoomBytesMin = 256 << 10, kKeptBytes = 160;
  if (segment.body.size() > kBodyBytesMax || bytes() + kRoomBytesMin > kBytesMax) return nullptr;

  const RequestBudget::Scope of_the_node(nullptr);  // the columns outlive the request
  const Key key{segment.log->id, segment.entries.first, segment.entries.last};
  Result<SegmentColumns> decoded =
      SegmentColumns::decode(segment.body, segment.log->log, key.first, key.last);
  if (!decoded.ok()) return nullptr;
  auto columns = std::make_shared<const SegmentColumns>(*std::move(decoded));
  const std::size_t size = columns->bytes() + kKeptBytes;

  const std::scoped_lock lock(mutex_);
  auto part = segments_.lower_bound({key.log, key.first, 0});
  while (part != segments_.end() && part->first.log == key.log && part->first.first <= key.last)
    part = part->first.last <= key.last ? drop(part) : std::next(part);
  if (bytes_ + size <= kBytesMax) {
    segments_.emplace(key, Kept{segment.id, columns, size});
    bytes_ += size;
  }
  return columns;
}

void HeadCache::sweep() {
  const std::scoped_lock lock(mutex_);
  for (auto each = segments_.begin(); each != segments_.end();)
    each = ++each->second.idle_sweeps >= kIdleSweepsMax ? drop(each) : std::next(each);
}

std::size_t HeadCache::bytes() const {
  const std::scoped_lock lock(mutex_);
  return bytes_;
}

HeadCache::Segments::iterator HeadCache::drop(Segments::iterator segment) {
  bytes_ -= segment->second.bytes;
  return segments_.erase(segment);
}

}  // namespace dunlin::series
