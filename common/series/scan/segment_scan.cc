#include "common/series/scan/segment_scan.h"

#include <algorithm>

#include "common/core/log/limits.h"
#include "common/series/scan/scan_cache.h"

namespace dunlin::series {

Result<void> SegmentScan::start(ScanFilter filter, Enough enough) {
  if (segments_.prepared()) segments_.reset();
  // Invalidate the cached readings if the new scan needs different fields.
  if (filter.wanted != index_.filter().wanted) source_ = 0;
  if (enough_ || enough) segments_ = {};
  enough_ = std::move(enough);
  next_log_ = 0;
  log_ = nullptr;
  chunks_.clear();
  DUNLIN_TRY(index_.start(std::move(filter)));
  DUNLIN_ASSIGN(series_, index_.series());
  std::ranges::reverse(series_);
  return {};
}

Result<void> SegmentScan::prepare() {
  const Snapshot& snapshot = index_.snapshot();
  const std::string table = std::string(" segments s INDEXED BY ") +
                            (snapshot.catalog->has_history() ? "segments_head" : "segments_by_log");
  // This selects a log's segments that overlap both a range of entries and a range of time.
  // For provisional times, it takes the UTC range from the view `anchored_spans`.
  // A segment with more than kBootSpansMax boots has no spans, and covers all times.
  const std::string selected = R"sql(
  compacted = 0 AND log = ?1 AND first BETWEEN ?2 AND ?3 AND last >= ?4
  AND (NOT ?5 OR (time_min <= time_max AND time_max >= ?6 AND time_min <= ?7) OR
    (s.id IN (SELECT segment FROM boot_spans) AND EXISTS (SELECT 1 FROM anchored_spans a
      WHERE a.segment = s.id AND a.time_max >= ?6 AND a.time_min <= ?7)))
  AND (NOT ?8 OR time_min = -9223372036854775808 OR s.id IN (SELECT segment FROM boot_spans)))sql";
  std::string sql = "SELECT id, first, last, streams";
  if (enough_) {
    const std::string newest =
        log_->log->boots->by_number.empty()
            ? "time_max"
            : "CASE WHEN s.id IN (SELECT segment FROM boot_spans) THEN max(time_max, ifnull("
              "(SELECT max(a.time_max) FROM anchored_spans a WHERE a.segment = s.id), time_max))"
              " ELSE time_max END";
    // No index orders segments by time, and sorting all of them is slow. So the first run (?9) ends
    // at the pivot, which is the time of the fourth segment from the log's end. If the scan needs
    // more, a second run returns the segments from that time (?10) backwards.
    sql += ", " + newest + ", pivot FROM (SELECT (SELECT " + newest + " FROM" + table +
           " WHERE ?9 AND" + selected + " ORDER BY first DESC LIMIT 1 OFFSET 3) AS pivot)" +
           " CROSS JOIN" + table + " WHERE " + newest +
           " BETWEEN ifnull(pivot, -9223372036854775808) AND ?10 AND" + selected +
           " ORDER BY 5 DESC, first";
  } else {
    // A short body lies on the page of its row, and a second query would cost more than its copy.
    sql += ", iif(length(body) < 400, body, NULL) FROM" + table + " WHERE" + selected +
           " ORDER BY log, first, last";
  }
  DUNLIN_ASSIGN(segments_, snapshot.db->cached(sql));
  return {};
}

Result<bool> SegmentScan::next() {
  while (!next_part()) {
    if (log_ == nullptr) {
      DUNLIN_ASSIGN(const bool more, next_log());
      if (!more) return false;
    }
    DUNLIN_ASSIGN(bool found, next_chunk());
    if (!found && needs_head()) {
      DUNLIN_ASSIGN(found, next_segment());
    }
    next_part_ = 0;
    if (!found) log_ = nullptr;
  }
  return true;
}

bool SegmentScan::needs_head() {
  if (!log_->has_head || (!unwanted_ && index_.filter().tags.empty())) return log_->has_head;
  const std::vector<std::string_view>* const all = index_.head_series(*log_);
  const auto is_wanted = [this](std::string_view tags) {
    return !unwanted_ || !unwanted_(*log_->log, tags);
  };
  log_->has_head = all == nullptr || std::ranges::any_of(*all, is_wanted);
  if (!log_->has_head && segments_.prepared()) segments_.reset();
  return log_->has_head;
}

void SegmentScan::skip_log() {
  if (segments_.prepared()) segments_.reset();
  log_ = nullptr;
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
  queue_.emplace(index_, ChunkQueue::Options{index_.times()});
  for (; !series_.empty() && series_.back().log == log_->log; series_.pop_back())
    queue_->add(series_.back());
  if (!needs_head()) return true;
  const ScanFilter& filter = index_.filter();
  const auto longest = static_cast<std::int64_t>(kSegmentEntriesMax);
  const bool has_boots = !log_->log->boots->by_number.empty();
  if (enough_ && std::exchange(for_boots_, has_boots) != has_boots) segments_ = {};
  if (!segments_.prepared()) DUNLIN_TRY(prepare());
  segments_.with(log_->log->id, std::max(filter.seq_min, longest) - longest, filter.seq_max,
                 filter.seq_min, filter.timed, filter.time_min, filter.time_max, filter.untimed);
  if (enough_) segments_.bind(9, std::int64_t{1}).bind(10, ScanFilter::kHighest);
  return true;
}

Result<bool> SegmentScan::next_chunk() {
  while (!chunks_.empty() || !queue_->empty()) {
    if (chunks_.empty()) {
      DUNLIN_TRY(queue_->pop(chunks_));
      std::erase_if(chunks_, [](const Chunk& each) { return !each.has_readings(); });
      std::ranges::reverse(chunks_);
      continue;
    }
    const Chunk chunk = std::move(chunks_.back());
    chunks_.pop_back();
    source_log_ = chunk.log;
    if (source_ == -chunk.info.id) return true;  // joins request the same readings repeatedly
    const WantedFields* wanted = &index_.filter().wanted;
    if (look_) {
      DUNLIN_ASSIGN(wanted, look_(chunk));
    }
    if (wanted == nullptr) continue;
    source_ = 0;
    DUNLIN_TRY(index_.decode(chunk, *wanted, rows_));
    source_ = -chunk.info.id;
    return true;
  }
  return false;
}

// Returns whether the cache has the log's head, and matches() need not look at single entries.
Result<bool> SegmentScan::joins_head() {
  const ScanFilter& filter = index_.filter();
  ScanCache* const cache = index_.snapshot().cache.get();
  if (cache == nullptr || cache->head_cache == nullptr || enough_ || !filter.only_unindexed ||
      !filter.wanted.stream || filter.seq_min > 1 || filter.seq_max < ScanFilter::kHighest ||
      log().last < kSeqMax)
    return false;
  cache->joined = cache->head_cache->join(*index_.snapshot().db, log());
  if (cache->joined.columns == nullptr) return false;
  const std::vector<JoinedHead::Segment>& all = cache->joined.segments;
  DUNLIN_ASSIGN(skipped_, index_.compacted_entries(*log_));
  return !skipped_.intersects({all.front().entries.first, all.back().entries.last});
}

Result<bool> SegmentScan::read_joined_head() {
  seen_ = kSeqMax;
  Interval entries{kSeqMax, 0};
  for (const JoinedHead::Segment& each : index_.snapshot().cache->joined.segments) {
    if (each.times.overlaps(index_.times()))
      entries = {std::min(entries.first, each.entries.first), each.entries.last};
  }
  if (entries.last == 0) return false;
  source_ = 0;
  DUNLIN_TRY(index_.decode({source_log_, JoinedHead::kIdBase + log().id, entries}, rows_));
  source_ = JoinedHead::kIdBase + log().id;
  return true;
}

Result<bool> SegmentScan::next_segment() {
  source_log_ = log_->log;
  DUNLIN_ASSIGN(const bool joins, seen_ == 0 ? joins_head() : false);
  if (joins) return read_joined_head();
  if (seen_ == kSeqMax) {
    segments_.reset();
    return false;
  }
  DUNLIN_FOR_EACH_ROW(segments_) {
    const Interval entries{static_cast<Seq>(segments_.integer(1)),
                           static_cast<Seq>(segments_.integer(2))};
    if (enough_ && enough_(*log_, segments_.integer(4))) break;
    if (enough_ && sqlite3_column_type(segments_.raw(), 5) != SQLITE_NULL &&
        segments_.integer(4) == segments_.integer(5)) {
      const UtcMicros pivot = segments_.integer(5);
      segments_.reset();
      segments_.bind(9, std::int64_t{0}).bind(10, pivot);
      continue;
    }
    if (entries.last <= seen_ || entries.first > log().last) continue;
    DUNLIN_ASSIGN(const bool wanted, has_stream(segments_.blob(3), log_->ids));
    if (!wanted) continue;
    DUNLIN_ASSIGN(skipped_, index_.compacted_entries(*log_));
    if (seen_ >= entries.first) skipped_.insert({entries.first, seen_});
    if (!enough_) seen_ = entries.last;
    const std::int64_t id = segments_.integer(0);
    if (id == source_) return true;
    source_ = 0;
    const ByteView body = enough_ ? ByteView() : segments_.blob(4);
    DUNLIN_TRY(index_.decode({source_log_, id, entries, body}, rows_));
    source_ = id;
    return true;
  }
  segments_.reset();
  return false;
}

}  // namespace dunlin::series
