#include "common/query/time_scan.h"

#include <algorithm>

#include "common/log/limits.h"

namespace dunlin::query {

std::int64_t TimeScan::key_of(UtcMicros time) const {
  if (order_ == Order::newest_first) return time;
  return time == ScanFilter::kLowest ? ScanFilter::kHighest : -time;
}

Result<void> TimeScan::start(const Catalog& catalog, ScanFilter filter, Order order, bool repeats) {
  filter_ = std::move(filter);
  filter_.wanted.times = true;
  order_ = order;
  repeats_ = repeats;
  opened_.clear();
  sources_.clear();
  seen_.clear();
  logs_.clear();
  place_ = {};
  first_phase_ = true;
  in_part_ = false;
  // Only if we know the UTC time of some boot can we order readings that are timed since boot.
  bool anchored = false;
  for (const Catalog::Log& log : catalog.logs()) {
    if (filter_.node && *filter_.node != log.node) continue;
    if (filter_.name && *filter_.name != log.name) continue;
    if (filter_.epoch && *filter_.epoch != log.epoch) continue;
    StreamIds ids;
    if (filter_.wanted.stream) {
      ids = ids_of(log, filter_.wanted);
      if (ids.empty()) continue;
    }
    logs_.emplace(log.id, WantedLog{&log, std::move(ids)});
    anchored = anchored || !log.boots->empty();
  }
  if (!logs_.empty()) DUNLIN_TRY(add_sources(anchored));
  ScanFilter untimed = filter_;
  untimed.untimed = true;
  untimed_.start(catalog, std::move(untimed));
  return {};
}

// Prepares the two queries that list the segments by time. One lists segments
// with UTC timestamps, and the other lists those whose timestamps count from the device's boot.
Result<void> TimeScan::add_sources(bool anchored) {
  const bool newest = order_ == Order::newest_first;
  const std::string order = newest ? " ORDER BY 6 DESC" : " ORDER BY 6";
  const std::string in_range = " WHERE time_max >= ?1 AND time_min <= ?2";
  const std::string columns = "SELECT s.id, s.log, s.first, s.last, s.streams, ";
  for (const std::string& sql :
       {columns + (newest ? "s.time_max" : "s.time_min") + " FROM segments s" + in_range +
            " AND time_min <= time_max" + order,
        columns + (newest ? "max(a.time_max)" : "min(a.time_min)") +
            " FROM (SELECT * FROM anchored_spans" + in_range +
            ") a CROSS JOIN segments s ON s.id = a.segment GROUP BY s.id" + order}) {
    Source& source = sources_.emplace_back();
    DUNLIN_ASSIGN(source.segments, db_->prepare(sql));
    source.segments.with(filter_.time_min, filter_.time_max);
  }
  // Never switch the query for segments timed since boot to a more selective one. SQLite computes
  // that query's whole result before it returns the first row, so a switch would save nothing.
  sources_.back().passed_max = ScanFilter::kHighest;
  // Times since boot cannot be converted unless the UTC time of some boot is known.
  if (!anchored) sources_.pop_back();
  DUNLIN_ASSIGN(body_, db_->prepare("SELECT body FROM segments WHERE id = ?1"));
  // Finds how far earlier segments overlap a given one. An entry that is in several segments is
  // read only from the first, as in SegmentScan.
  DUNLIN_ASSIGN(
      earlier_,
      db_->prepare(
          "SELECT ifnull(max(last), 0) FROM segments WHERE log = ?1 AND first BETWEEN ?2 AND ?3"
          " AND (first < ?3 OR last < ?4)"));
  return {};
}

// Switches to an SQL query that selects only the wanted logs, if the scan has already skipped at
// least as many unwanted segments as those logs have. The scan ignores segments that it gets twice.
Result<void> TimeScan::list_logs(Source& source) {
  constexpr std::size_t kLogsMax = 10'000;  // limits the length of the SQL statement
  // Start the SQL list with 0, which is no log's id, so that a comma can precede every real id.
  std::string ids = "0";
  source.passed_max *= 2;
  if (logs_.size() > kLogsMax) return {};
  for (const auto& [id, log] : logs_) ids += "," + std::to_string(id);
  DUNLIN_ASSIGN(
      const std::int64_t segments,
      db_->query_integer("SELECT ifnull(sum(segments), 0) FROM logs WHERE id IN (" + ids + ")"));
  if (static_cast<std::uint64_t>(segments) > source.passed) return {};
  const bool newest = order_ == Order::newest_first;
  DUNLIN_ASSIGN(source.segments,
                db_->prepare(std::string("SELECT id, log, first, last, streams, ") +
                             (newest ? "time_max" : "time_min") +
                             " FROM segments INDEXED BY segments_by_log WHERE log IN (" + ids +
                             ") AND time_max >= ?1 AND time_min <= ?2 AND time_min <= time_max"
                             " ORDER BY 6" +
                             (newest ? " DESC" : "")));
  source.segments.with(filter_.time_min, filter_.time_max);
  source.passed_max = ScanFilter::kHighest;
  return {};
}

// Advances `source` to the next segment whose log and stream match the filter.
Result<void> TimeScan::step(Source& source) {
  while (true) {
    DUNLIN_ASSIGN(source.more, source.segments.step());
    if (!source.more) return {};
    const auto wanted = logs_.find(source.segments.integer(1));
    if (wanted == logs_.end()) {
      if (++source.passed > source.passed_max) DUNLIN_TRY(list_logs(source));
      continue;
    }
    if (filter_.wanted.stream) {
      DUNLIN_ASSIGN(const bool has, has_stream(source.segments.blob(4), wanted->second.ids,
                                               wanted->second.log->log));
      if (!has) continue;
    }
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

// Returns the first entry of the current segment that no earlier segment has.
Result<Seq> TimeScan::first_fresh(const Source& source) {
  const std::int64_t first = source.segments.integer(2);
  if (repeats_) return static_cast<Seq>(first);
  constexpr auto kLongest = static_cast<std::int64_t>(kSegmentEntriesMax);
  DUNLIN_TRY(
      earlier_.with(source.segments.integer(1), first - kLongest, first, source.segments.integer(3))
          .step());
  const std::int64_t last = earlier_.integer(0);
  earlier_.reset();
  return static_cast<Seq>(std::max(first, last + 1));
}

Result<void> TimeScan::open(Source& source) {
  source.waiting = false;
  const std::int64_t id = source.segments.integer(0);
  const auto wanted = logs_.find(source.segments.integer(1));
  if (wanted == logs_.end() || !seen_.insert(id).second) return {};
  const Catalog::Log& log = *wanted->second.log;
  const auto first = static_cast<Seq>(source.segments.integer(2));
  const auto last = static_cast<Seq>(source.segments.integer(3));
  DUNLIN_ASSIGN(const Seq take_from, first_fresh(source));
  if (take_from > last) return {};
  auto opened = std::make_unique<Opened>();
  opened->log = &log;
  opened->segment = id;
  DUNLIN_TRY(read_segment(body_, id, log, first, last, filter_.wanted, opened->rows));
  *decoded_ += 1;
  list_readings(*opened, take_from);
  if (opened->readings.empty()) return {};
  opened_.push_back(std::move(opened));
  std::ranges::push_heap(opened_, {}, [](const auto& o) { return o->readings.back().key; });
  return {};
}

void TimeScan::list_readings(Opened& opened, Seq take_from) const {
  const std::vector<SegmentRows::Part>& parts = opened.rows.parts();
  std::vector<Reading>& out = opened.readings;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const SegmentRows::Part& part = parts[i];
    const auto seq = static_cast<std::int64_t>(part.seq);
    if (part.seq < take_from || part.seq > opened.log->last || seq < filter_.seq_min ||
        seq > filter_.seq_max || !part.started)
      continue;
    for (std::size_t at = part.begin; at < part.end; ++at) {
      const std::optional<UtcMicros> time = part.time(at);
      if (!time || *time < filter_.time_min || *time > filter_.time_max) continue;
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
  if (place_.segment >= 0 && !opened_.empty()) {  // drop the reading that was returned last
    std::ranges::pop_heap(opened_, {}, kNext);
    opened_.back()->readings.pop_back();
    if (opened_.back()->readings.empty() || !logs_.contains(opened_.back()->log->id)) {
      opened_.pop_back();
    } else {
      std::ranges::push_heap(opened_, {}, kNext);
    }
  }
  place_ = {};
  while (true) {
    while (!opened_.empty() && !logs_.contains(opened_.front()->log->id)) {
      std::ranges::pop_heap(opened_, {}, kNext);
      opened_.pop_back();
    }
    Source* source = logs_.empty() ? nullptr : best_source();
    if (source == nullptr || (!opened_.empty() && kNext(opened_.front()) >= source->key)) break;
    DUNLIN_TRY(source->waiting ? open(*source) : step(*source));
  }
  if (opened_.empty()) return false;
  const Opened& best = *opened_.front();
  const Reading& reading = best.readings.back();
  place_ = {best.log, best.segment, &best.rows.parts()[reading.part], reading.at};
  return true;
}

Result<bool> TimeScan::next_untimed() {
  if (filter_.timed) return false;
  if (in_part_ && ++place_.at < place_.part->end) return true;
  DUNLIN_ASSIGN(in_part_, untimed_.next());
  place_ = {};
  if (!in_part_) return false;
  place_ = {&untimed_.log(), untimed_.segment_id(), &untimed_.part(), untimed_.part().begin};
  return true;
}

}  // namespace dunlin::query
