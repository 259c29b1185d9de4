#include "common/series/scan/head_cache.h"

#include "common/base/request_budget.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

// Each new segment costs a copy of its head. A larger head is due for compaction anyway.
constexpr std::size_t kHeadBytesMax = 1 << 20, kHeadSegmentsMax = 256;
constexpr std::int64_t kHeadReadingsMax = 16'384;

using Segments = std::vector<JoinedHead::Segment>;

// Reads only the index. Returns no segments if they overlap or are too many.
Result<Segments> list_head(storage::Connection& db, std::int64_t log) {
  DUNLIN_ASSIGN(storage::Statement select, db.cached(R"sql(
SELECT id, first, last, time_min, time_max, readings FROM segments INDEXED BY segments_head
WHERE compacted = 0 AND log = ?1 AND readings > 0 ORDER BY first, last)sql"));
  Segments all;
  std::int64_t readings = 0;
  select.with(log);
  DUNLIN_FOR_EACH_ROW(select) {
    const Interval entries{storage::loaded(select.integer(1)), storage::loaded(select.integer(2))};
    readings += select.integer(5);
    if (readings > kHeadReadingsMax || all.size() == kHeadSegmentsMax ||
        (!all.empty() && entries.first <= all.back().entries.last))
      return Segments();
    all.push_back({select.integer(0), entries, {select.integer(3), select.integer(4)}});
  }
  return all;
}

// Returns `all` with some later segments, or null if they cannot be joined. Errors are those of
// SQLite.
Result<std::shared_ptr<const SegmentColumns>> extended(storage::Connection& db, const LogId& log,
                                                       SegmentColumns all,
                                                       std::span<const JoinedHead::Segment> later) {
  DUNLIN_ASSIGN(storage::Statement select, db.cached("SELECT body FROM segments WHERE id = ?1"));
  std::size_t bytes = all.bytes();
  for (const JoinedHead::Segment& segment : later) {
    DUNLIN_TRY(select.with(segment.id).step());
    const Result<SegmentColumns> decoded =
        SegmentColumns::decode(select.blob(0), log, segment.entries);
    select.reset();
    if (!decoded.ok() || std::ranges::any_of(decoded->shapes, &ColumnShape::has_boot))
      return {nullptr};
    bytes += decoded->bytes();
    if (bytes > kHeadBytesMax) return {nullptr};
    all.append(*decoded);
  }
  // A copy has no spare capacity.
  return std::make_shared<const SegmentColumns>(std::as_const(all));
}

}  // namespace

JoinedHead HeadCache::join(storage::Connection& db, const Catalog::Log& log) {
  // With less room, we might often join a head that then does not fit.
  constexpr std::size_t kRoomBytesMin = 256 << 10;
  const std::shared_ptr<const JoinedHead> known = find(log.id);
  if (known == nullptr && bytes() + kRoomBytesMin > kBytesMax) return {};
  // After an error of SQLite, the scan meets it again if it concerns the query.
  Result<Segments> listed = list_head(db, log.id);
  if (!listed.ok()) return {};
  JoinedHead head{log.id, *std::move(listed)};

  // Usually the head has only grown. After a merge, a compaction or a rollback, we start anew.
  std::span<const JoinedHead::Segment> missing = head.segments;
  bool has_grown = false;
  if (known != nullptr && !missing.empty()) {
    const auto [ours, theirs] = std::ranges::mismatch(missing, known->segments);
    has_grown = theirs == known->segments.end();
    if (ours == missing.end() || (has_grown && known->columns == nullptr)) {
      head.columns = known->columns;
      return head;
    }
    if (has_grown) missing = {ours, missing.end()};
  }
  const RequestBudget::Scope of_the_node(nullptr);  // the columns outlive the request
  if (!missing.empty()) {
    auto columns = extended(db, log.log, has_grown ? *known->columns : SegmentColumns(), missing);
    if (!columns.ok()) return {};
    head.columns = *std::move(columns);
  }
  replace(head);
  return head;
}

std::shared_ptr<const JoinedHead> HeadCache::find(std::int64_t log) {
  const std::scoped_lock lock(mutex_);
  const auto found = heads_.find(log);
  if (found == heads_.end()) return nullptr;
  found->second.idle_sweeps = 0;
  return found->second.head;
}

// Also keeps a head without columns, so that the next query does not decode it in vain.
void HeadCache::replace(const JoinedHead& head) {
  constexpr std::size_t kKeptBytes = 200;
  const std::size_t size = kKeptBytes + head.segments.size() * sizeof(JoinedHead::Segment) +
                           (head.columns != nullptr ? head.columns->bytes() : 0);
  const std::scoped_lock lock(mutex_);
  if (const auto former = heads_.extract(head.log)) bytes_ -= former.mapped().bytes;
  if (head.segments.empty()) return;
  // A head that does not fit leaves a note, too.
  const bool fits = bytes_ + size <= kBytesMax;
  Kept kept{
      std::make_shared<const JoinedHead>(fits ? head : JoinedHead{head.log, {head.segments[0]}}),
      fits ? size : kKeptBytes};
  if (bytes_ + kept.bytes > kBytesMax) return;
  bytes_ += kept.bytes;
  heads_.emplace(head.log, std::move(kept));
}

void HeadCache::sweep() {
  const std::scoped_lock lock(mutex_);
  for (auto each = heads_.begin(); each != heads_.end();) {
    const bool idle = ++each->second.idle_sweeps >= kIdleSweepsMax;
    if (idle) bytes_ -= each->second.bytes;
    each = idle ? heads_.erase(each) : std::next(each);
  }
}

std::size_t HeadCache::bytes() const {
  const std::scoped_lock lock(mutex_);
  return bytes_;
}

}  // namespace dunlin::series
