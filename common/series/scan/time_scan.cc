#include "common/series/scan/time_scan.h"

#include <algorithm>

#include "common/core/log/limits.h"

namespace dunlin::series {

std::int64_t TimeScan::key_of(UtcMicros time) const {
  if (order_ == Order::newest_first) return time;
  return time == ScanFilter::kLowest ? ScanFilter::kHighest : -time;
}

Result<void> TimeScan::start(ScanFilter filter, Order order) {
  filter.wanted.times = true;
  order_ = order;
  opened_.clear();
  listed_.clear();
  sources_.clear();
  seen_.clear();
  place_ = {};
  first_phase_ = true;
  in_part_ = false;
  DUNLIN_TRY(index_.start(filter));
  // Readings that name a boot have a place in time only if some boot has an anchor.
  bool anchored = false, has_head = false;
  for (const ChunkIndex::Log& log : index_.logs()) {
    anchored = anchored || !log.log->boots->by_number.empty();
    has_head = has_head || log.has_head;
  }
  queue_.emplace(index_, ChunkQueue::Options{index_.times(), order == Order::newest_first, true});
  DUNLIN_ASSIGN(const std::vector<StoredSeries> series, index_.series());
  for (const StoredSeries& each : series) queue_->add(each);
  if (has_head) DUNLIN_TRY(add_sources(anchored));
  filter.untimed = true;
  return filter.timed ? Result<void>() : untimed_.start(std::move(filter));
}

// Prepares the two queries that list the segments by time. One lists segments
// with UTC timestamps, and the other lists those with provisional times.
Result<void> TimeScan::add_sources(bool anchored) {
  const bool newest = order_ == Order::newest_first;
  const std::string order = newest ? " ORDER BY 6 DESC" : " ORDER BY 6";
  const std::string in_range = " WHERE time_max >= ?1 AND time_min <= ?2";
  const std::string columns = "SELECT s.id, s.log, s.first, s.last, s.streams, ";
  for (const std::string& sql :
       {columns + (newest ? "s.time_max" : "s.time_min") + " FROM segments s" + in_range +
            " AND time_min <= time_max AND compacted = 0" + order,
        columns + (newest ? "max(a.time_max)" : "min(a.time_min)") +
            " FROM (SELECT * FROM anchored_spans" + in_range +
            ") a CROSS JOIN segments s ON s.id = a.segment WHERE compacted = 0" + " GROUP BY s.id" +
            order}) {
    Source& source = sources_.emplace_back();
    DUNLIN_ASSIGN(source.segments, db_->prepare(sql));
    source.segments.with(index_.filter().time_min, index_.filter().time_max);
  }
  // Never switch the query for segments with a boot to a more selective one. SQLite computes
  // that query's whole result before it returns the first row, so a switch would save nothing.
  sources_.back().passed_max = ScanFilter::kHighest;
  // Provisional times cannot be converted unless some boot has an anchor.
  if (!anchored) sources_.pop_back();
  // Finds how far earlier segments overlap a given one. An entry that is in several segments is
  // read only from the first, as in SegmentScan.
  DUNLIN_ASSIGN(
      earlier_,
      db_->prepare(
          "SELECT ifnull(max(last), 0) FROM segments WHERE log = ?1 AND first BETWEEN ?2 AND ?3"
          " AND (first < ?3 OR last < ?4) AND compacted = 0"));
  return {};
}

// Switches to an SQL query that selects only the wanted logs, if the scan has already skipped at
// least as many unwanted segments as those logs have. The scan ignores segments that it gets twice.
Result<void> TimeScan::list_logs(Source& source) {
  constexpr std::size_t kLogsMax = 10'000;  // limits the length of the SQL statement
  // Start the SQL list with 0, which is no log's id, so that a comma can precede every real id.
  std::string ids = "0";
  source.passed_max *= 2;
  if (index_.logs().size() > kLogsMax) return {};
  for (const ChunkIndex::Log& log : index_.logs()) ids += "," + std::to_string(log.log->id);
  DUNLIN_ASSIGN(
      const std::int64_t segments,
      db_->query_integer("SELECT ifnull(sum(segments), 0) FROM logs WHERE id IN (" + ids + ")"));
  if (static_cast<std::uint64_t>(segments) > source.passed) return {};
  const bool newest = order_ == Order::newest_first;
  DUNLIN_ASSIGN(source.segments,
                db_->prepare(std::string("SELECT id, log, first, last, streams, ") +
                             (newest ? "time_max" : "time_min") +
                             " FROM segments INDEXED BY segments_by_log WHERE log IN (" + ids +
                             ") AND time_max >= ?1 AND time_min <= ?2 AND time_min <= time_max AND "
                             "compacted = 0 ORDER BY 6" +
                             (newest ? " DESC" : "")));
  source.segments.with(index_.filter().time_min, index_.filter().time_max);
  source.passed_max = ScanFilter::kHighest;
  return {};
}

// Advances `source` to the next segment whose log and stream match the filter.
Result<void> TimeScan::step(Source& source) {
  while (true) {
    DUNLIN_ASSIGN(source.more, source.segments.step());
    if (!source.more) return {};
    const ChunkIndex::Log* const log = index_.find(source.segments.integer(1));
    if (log == nullptr) {
      if (++source.passed > source.passed_max) DUNLIN_TRY(list_logs(source));
      continue;
    }
    DUNLIN_ASSIGN(const bool has, has_stream(source.segments.blob(4), log->ids));
    if (!has) continue;
    source.key = key_of(source.segments.integer(5));
    source.waiting = true;
    return {};
  }
}

TimeScan::Source* TimeScan::best_source() {
  Source* best = nullptr;
  for (Source& source : sources_) {
    if (source.more && (best == nullptr || source.key > best->key)) best = &source;
  }
  return best;
}

// Returns the entries of the current segment that history or an earlier segment has.
Result<IntervalSet> TimeScan::supplied_elsewhere(const Source& source, const Catalog::Log& log) {
  const std::int64_t first = source.segments.integer(2), last = source.segments.integer(3);
  DUNLIN_ASSIGN(IntervalSet entries, index_.compacted_entries(*index_.find(log.id)));
  constexpr auto kLongest = static_cast<std::int64_t>(kSegmentEntriesMax);
  DUNLIN_TRY(earlier_.with(log.id, first - kLongest, first, last).step());
  if (earlier_.integer(0) >= first)
    entries.insert({static_cast<Seq>(first), static_cast<Seq>(earlier_.integer(0))});
  earlier_.reset();
  return entries;
}

Result<void> TimeScan::open(Source& source) {
  source.waiting = false;
  auto opened = std::make_unique<Opened>();
  opened->log = index_.find(source.segments.integer(1))->log;
  opened->source = source.segments.integer(0);
  if (!seen_.insert(opened->source).second) return {};
  const Interval entries{static_cast<Seq>(source.segments.integer(2)),
                         static_cast<Seq>(source.segments.integer(3))};
  DUNLIN_ASSIGN(const IntervalSet skipped, supplied_elsewhere(source, *opened->log));
  if (skipped.contains(entries)) return {};
  DUNLIN_TRY(index_.decode({opened->log, opened->source, entries}, opened->rows));
  list_readings(*opened, skipped);
  push(std::move(opened));
  return {};
}

Result<void> TimeScan::list_chunks() {
  std::vector<Chunk> chunks;
  DUNLIN_TRY(queue_->pop(chunks));
  for (Chunk& chunk : chunks) {
    listed_.push_back({key_of(chunk.times()), std::move(chunk)});
    std::ranges::push_heap(listed_, {}, &Listed::key);
  }
  return {};
}

Result<void> TimeScan::open_chunk() {
  std::ranges::pop_heap(listed_, {}, &Listed::key);
  const Chunk chunk = std::move(listed_.back().chunk);
  listed_.pop_back();
  auto opened = std::make_unique<Opened>();
  opened->log = chunk.log;
  opened->source = -chunk.info.id;
  DUNLIN_TRY(index_.decode(chunk, index_.filter().wanted, opened->rows));
  list_more(*opened);
  push(std::move(opened));
  return {};
}

// Lists the next few readings of a chunk, which is sorted by time.
void TimeScan::list_more(Opened& chunk) const {
  constexpr std::size_t kFew = 32;
  const std::vector<SegmentRows::Part>& parts = chunk.rows.parts();
  const std::size_t size = parts.empty() ? 0 : parts.back().end;
  for (; chunk.listed < size && chunk.readings.size() < kFew; ++chunk.listed) {
    const std::size_t at = order_ == Order::newest_first ? size - 1 - chunk.listed : chunk.listed;
    const auto part = std::ranges::upper_bound(parts, at, {}, &SegmentRows::Part::end);
    const std::optional<UtcMicros> time = part->time(at);
    if (at < part->begin || !time || *time < index_.filter().time_min ||
        *time > index_.filter().time_max)
      continue;
    chunk.readings.push_back({key_of(*time), static_cast<std::uint32_t>(part - parts.begin()),
                              static_cast<std::uint32_t>(at)});
  }
  std::ranges::reverse(chunk.readings);
}

void TimeScan::push(std::unique_ptr<Opened> opened) {
  if (opened->readings.empty()) return;
  opened_.push_back(std::move(opened));
  std::ranges::push_heap(opened_, {}, [](const auto& o) { return o->readings.back().key; });
}

void TimeScan::list_readings(Opened& opened, const IntervalSet& skipped) const {
  const ScanFilter& filter = index_.filter();
  const std::vector<SegmentRows::Part>& parts = opened.rows.parts();
  std::vector<Reading>& out = opened.readings;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const SegmentRows::Part& part = parts[i];
    const auto seq = static_cast<std::int64_t>(part.seq);
    if (skipped.contains(part.seq) || part.seq > opened.log->last || seq < filter.seq_min ||
        seq > filter.seq_max || !part.started)
      continue;
    for (std::size_t at = part.begin; at < part.end; ++at) {
      const std::optional<UtcMicros> time = part.time(at);
      if (!time || *time < filter.time_min || *time > filter.time_max) continue;
      out.push_back({key_of(*time), static_cast<std::uint32_t>(i), static_cast<std::uint32_t>(at)});
    }
  }
  // Break timestamp ties by log order: the reading appended later is treated as newer.
  if (order_ == Order::oldest_first) std::ranges::reverse(out);
  // Devices usually append in time order, so the sort can often be skipped.
  if (!std::ranges::is_sorted(out, {}, &Reading::key))
    std::ranges::stable_sort(out, {}, &Reading::key);
}

Result<bool> TimeScan::next() {
  const bool newest = order_ == Order::newest_first;
  if (first_phase_) {
    DUNLIN_ASSIGN(const bool found, newest ? next_timed() : next_untimed());
    if (found) return true;
    first_phase_ = false;
    place_ = {};
  }
  return newest ? next_untimed() : next_timed();
}

Result<bool> TimeScan::next_timed() {
  constexpr auto kNext = [](const std::unique_ptr<Opened>& o) { return o->readings.back().key; };
  if (place_.part != nullptr) {  // drop the reading that was returned last
    std::ranges::pop_heap(opened_, {}, kNext);
    std::unique_ptr<Opened> opened = std::move(opened_.back());
    opened_.pop_back();
    opened->readings.pop_back();
    if (opened->readings.empty() && opened->source < 0) list_more(*opened);
    push(std::move(opened));
  }
  place_ = {};
  while (true) {
    Source* const source = best_source();
    // Takes the step with the greatest key. An empty optional is less than any key.
    using Key = std::optional<std::int64_t>;
    const Key head = source == nullptr ? Key() : source->key;
    const Key chunk = listed_.empty() ? Key() : listed_.front().key;
    const Key bound = std::max({head, chunk, queue_->empty() ? Key() : key_of(queue_->times())});
    if (!bound || (!opened_.empty() && kNext(opened_.front()) >= *bound)) break;
    if (bound == head) {
      DUNLIN_TRY(source->waiting ? open(*source) : step(*source));
    } else {
      DUNLIN_TRY(bound == chunk ? open_chunk() : list_chunks());
    }
  }
  if (opened_.empty()) return false;
  const Opened& best = *opened_.front();
  const Reading& reading = best.readings.back();
  place_ = {best.log, best.source, &best.rows.parts()[reading.part], reading.at};
  return true;
}

Result<bool> TimeScan::next_untimed() {
  if (index_.filter().timed) return false;
  if (in_part_ && ++place_.at < place_.part->end) return true;
  DUNLIN_ASSIGN(in_part_, untimed_.next());
  place_ = {};
  if (!in_part_) return false;
  place_ = {&untimed_.log(), untimed_.source(), &untimed_.part(), untimed_.part().begin};
  return true;
}

}  // namespace dunlin::series
