#include "common/series/segment_scan.h"

#include <algorithm>

#include "common/core/codec/cbor.h"
#include "common/core/log/limits.h"

namespace dunlin::query {

Result<bool> has_stream(ByteView streams, const ChunkIndex::Log& log) {
  if (streams.empty() || log.ids.empty()) return true;
  CborReader reader(streams);
  const Result<std::uint64_t> count = reader.array();
  for (std::uint64_t i = 0; count.ok() && i < *count; ++i) {
    const Result<std::uint64_t> id = reader.uint();
    if (!id.ok()) break;
    if (std::ranges::binary_search(log.ids, *id)) return true;
  }
  if (count.ok() && reader.at_end()) return false;
  return Error{Errc::corrupt,
               "cannot read the list of streams of a segment of log " + log.log->log.to_string()};
}

Result<void> SegmentLoader::load(std::int64_t id, const Catalog::Log& log, Interval entries,
                                 const WantedFields& wanted, SegmentRows& out) {
  if (!select_.prepared()) {
    DUNLIN_ASSIGN(select_, db_->cached("SELECT body, streams, log FROM segments WHERE id = ?1"));
  }
  DUNLIN_ASSIGN(const bool found, select_.with(id).step());
  if (!found) return {Errc::corrupt, "segment " + std::to_string(id) + " has no body"};
  const int length_max = sqlite3_limit(db_->raw(), SQLITE_LIMIT_LENGTH, INT32_MAX);
  const Result<ByteView> body = unpacker_.body(*db_, select_, 0);
  sqlite3_limit(db_->raw(), SQLITE_LIMIT_LENGTH, length_max);
  const Result<void> decoded =
      body.ok() ? out.decode(*body, log, entries.first, entries.last, wanted) : body.error();
  select_.reset();
  return decoded;
}

Result<void> SegmentScan::start(const Catalog& catalog, ScanFilter filter, Enough enough) {
  if (segments_.prepared()) segments_.reset();
  // Invalidate the cached readings if the new scan needs different fields.
  if (filter.wanted != index_.filter().wanted) source_ = 0;
  if (filter.places != index_.filter().places) segments_ = {};
  enough_ = std::move(enough);
  next_log_ = 0;
  log_ = nullptr;
  blocks_.clear();
  chunks_.clear();
  return index_.start(catalog, std::move(filter));
}

Result<void> SegmentScan::prepare() {
  // Without readings that are timed since boot, an index has the newest segments first.
  if (enough_ && index_.packed() && log().boots->empty()) {
    DUNLIN_ASSIGN(segments_, db_->cached("SELECT id, first, last, streams, time_max FROM segments"
                                         " INDEXED BY segments_newest WHERE streams <> x''"
                                         " AND log = ?1 ORDER BY time_max DESC"));
    return {};
  }
  // This query selects a log's segments that overlap both a range of entries and a range of time.
  // For readings timed since boot, it takes the UTC range from the view `anchored_spans`.
  const std::string newest =
      ", max(time_max, ifnull((SELECT max(a.time_max) FROM anchored_spans a"
      " WHERE a.segment = s.id), time_max))";
  DUNLIN_ASSIGN(segments_, db_->cached("SELECT id, first, last, streams" + (enough_ ? newest : "") +
                                       " FROM segments s INDEXED BY " +
                                       (index_.packed() ? "segments_head" : "segments_by_log") +
                                       " WHERE " + index_.head_condition() + R"sql(
  AND log = ?1 AND first BETWEEN ?2 AND ?3 AND last >= ?4
  AND (NOT ?5 OR (time_min <= time_max AND time_max >= ?6 AND time_min <= ?7) OR EXISTS
    (SELECT 1 FROM anchored_spans a WHERE a.segment = s.id AND a.time_max >= ?6 AND a.time_min <= ?7))
  AND (NOT ?8 OR EXISTS (SELECT 1 FROM boot_spans b WHERE b.segment = s.id))
ORDER BY )sql" + (enough_ ? "5 DESC, first" : "log, first, last")));
  return {};
}

Result<bool> SegmentScan::next() {
  while (!next_part()) {
    if (log_ == nullptr) {
      DUNLIN_ASSIGN(const bool more, next_log());
      if (!more) return false;
    }
    DUNLIN_ASSIGN(bool found, next_chunk());
    if (!found && log_->has_head) {
      DUNLIN_ASSIGN(found, next_segment());
    }
    next_part_ = 0;
    if (!found) log_ = nullptr;
  }
  return true;
}

void SegmentScan::skip_log() {
  if (segments_.prepared()) segments_.reset();
  log_ = nullptr;
  blocks_.clear();
  chunks_.clear();
}

bool SegmentScan::matches(const SegmentRows::Part& part) const {
  const ScanFilter& filter = index_.filter();
  if (part.started ? filter.untimed : filter.timed) return false;
  const auto seq = static_cast<std::int64_t>(part.seq);
  return source_ < 0 || (part.seq <= log().last && seq >= filter.seq_min && seq <= filter.seq_max &&
                         !skipped_.contains(part.seq));
}

bool SegmentScan::next_part() {
  while (log_ != nullptr && next_part_ < rows_.parts().size()) {
    if (matches(rows_.parts()[next_part_++])) return true;
  }
  return false;
}

std::size_t SegmentScan::take_adjacent() {
  const SegmentRows::Part& first = part();
  std::size_t end = first.end;
  for (; next_part_ < rows_.parts().size(); ++next_part_) {
    const SegmentRows::Part& next = rows_.parts()[next_part_];
    if (next.columns != first.columns || next.begin != end || next.started != first.started ||
        !matches(next))
      break;
    end = next.end;
  }
  return end;
}

Result<bool> SegmentScan::next_log() {
  if (next_log_ == index_.logs().size()) return false;
  log_ = &index_.logs()[next_log_++];
  seen_ = 0;
  if (index_.has_chunks(*log_)) {
    DUNLIN_ASSIGN(blocks_, index_.blocks(*log_));
    std::ranges::sort(blocks_, std::greater<>(), &ChunkIndex::Block::entries);
  }
  if (!log_->has_head) return true;
  const ScanFilter& filter = index_.filter();
  const auto longest = static_cast<std::int64_t>(kSegmentEntriesMax);
  if (enough_) segments_ = {};  // the statement depends on the log
  if (!segments_.prepared()) DUNLIN_TRY(prepare());
  segments_.with(log().id, std::max(filter.seq_min, longest) - longest, filter.seq_max,
                 filter.seq_min, filter.timed, filter.time_min, filter.time_max, filter.untimed);
  return true;
}

Result<bool> SegmentScan::next_chunk() {
  for (; chunks_.empty(); blocks_.pop_back()) {
    if (blocks_.empty()) return false;
    DUNLIN_ASSIGN(chunks_, index_.chunks(blocks_.back()));
    std::ranges::reverse(chunks_);
  }
  const ChunkIndex::Chunk chunk = std::move(chunks_.back());
  chunks_.pop_back();
  if (source_ == -chunk.id) return true;  // joins request the same readings repeatedly
  source_ = 0;
  DUNLIN_TRY(index_.decode(chunk, index_.filter().wanted, rows_));
  *decoded_ += 1;
  source_ = -chunk.id;
  return true;
}

Result<bool> SegmentScan::next_segment() {
  DUNLIN_FOR_EACH_ROW(segments_) {
    const Interval entries{static_cast<Seq>(segments_.integer(1)),
                           static_cast<Seq>(segments_.integer(2))};
    if (enough_ && enough_(*log_, segments_.integer(4))) break;
    if (entries.last <= seen_ || entries.first > log().last) continue;
    DUNLIN_ASSIGN(const bool wanted, has_stream(segments_.blob(3), *log_));
    if (!wanted) continue;
    DUNLIN_ASSIGN(skipped_, index_.packed_entries(log(), entries));
    if (seen_ >= entries.first) skipped_.insert({entries.first, seen_});
    if (!enough_) seen_ = entries.last;
    const std::int64_t id = segments_.integer(0);
    if (id == source_) return true;
    source_ = 0;
    DUNLIN_TRY(index_.decode(loader_, id, log(), entries, rows_));
    *decoded_ += 1;
    source_ = id;
    return true;
  }
  segments_.reset();
  return false;
}

}  // namespace dunlin::query
