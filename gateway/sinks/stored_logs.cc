#include "gateway/sinks/stored_logs.h"

#include <algorithm>

#include "common/base/time/wall_clock.h"
#include "common/core/codec/log_state_codec.h"
#include "common/series/corrections/corrector.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/anchors.h"
#include "common/storage/row_values.h"
#include "gateway/sinks/progress.h"

namespace dunlin::gateway {

namespace {

constexpr int kCatalogRest = 10;
constexpr std::size_t kSegmentWeight = 10;
constexpr std::size_t kFieldsPerWeight = 16;
constexpr std::size_t kTextBytesPerWeight = 256;

// Returns the size of a part's texts in an output's request. That can far exceed the size of the
// segment, which stores a repeated text only once.
std::size_t text_bytes_of(const series::SegmentRows::Part& part) {
  std::size_t bytes = 0;
  for (const series::FieldColumn& values : part.columns->fields) {
    if (values.cells().texts.empty()) continue;
    for (std::size_t at = part.begin; at < part.end; ++at)
      bytes += values.tag(at) == CellTag::text ? values.text(at).size() : 0;
  }
  return bytes;
}

// Returns the logical time of each unprocessed entry in 4096ths of a millisecond. Only this time
// orders the writes of different epochs. After a clock was ahead, only the counter grows for a
// while. ClickHouse stores the time as a double, which has room for 12 bits of that counter.
Result<std::map<Seq, std::int64_t>> logged_times(const series::FollowedSegment& segment,
                                                 const series::Catalog::Log& log,
                                                 series::Corrector corrector) {
  DUNLIN_ASSIGN(const std::vector<Entry> entries, segment.entries());
  std::map<Seq, std::int64_t> times;
  for (const Entry& entry : entries) {
    DUNLIN_ASSIGN(const auto moved, corrector.moved(log, {entry.seq, entry.seq}));
    const Hlc clock = moved.empty() ? entry.hlc : moved.front().second;
    times[entry.seq] = static_cast<std::int64_t>(clock.millis()) * 4096 +
                       std::min<std::int64_t>(clock.counter(), 4095);
  }
  return times;
}

bool lacks_any(const std::set<std::string>& lacking, const std::set<std::string>& streams) {
  return std::ranges::any_of(lacking, [&streams](const std::string& name) {
    return name.empty() || streams.contains(name);
  });
}

}  // namespace

Result<std::unique_ptr<StoredLogs>> StoredLogs::open(const std::string& path, SinkFilter filter) {
  DUNLIN_ASSIGN(series::Follower follower, series::Follower::open(path));
  return std::unique_ptr<StoredLogs>(new StoredLogs(path, std::move(follower), std::move(filter)));
}

std::string StoredLogs::name_of(const NodeId& node) const {
  const auto found = std::ranges::lower_bound(catalog_->logs(), node, {},
                                              [](const auto& each) { return each.log.node; });
  return found != catalog_->logs().end() && found->log.node == node ? found->name : "";
}

std::span<const series::DeviceName> StoredLogs::names_of(const NodeId& node) const {
  const std::span<const series::Catalog::Log> logs = catalog_->logs_of(node);
  if (logs.empty()) return {};
  return logs[0].names;
}

Result<bool> StoredLogs::awaits_anchors(const LogId& log, Instant now) {
  const LogId control{log.node, log.epoch, kControlTrack};
  DUNLIN_ASSIGN(storage::Statement rows, follower_.db().cached(R"sql(
SELECT state, (SELECT max(boot) FROM anchors WHERE node = ?1 AND epoch = ?2)
  < (SELECT max(boot) FROM boot_spans WHERE segment = (SELECT id FROM segments
    WHERE log = (SELECT id FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?4)
    ORDER BY first DESC LIMIT 1))
  OR EXISTS (SELECT 1 FROM anchors WHERE node = ?1 AND epoch = ?2 AND seq = ?5)
FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?3)sql"));
  std::optional<Seq> missing;
  rows.with(control, log.track.value, storage::kProvisionalSeq);
  DUNLIN_FOR_EACH_ROW(rows) {
    DUNLIN_ASSIGN(const LogState state, decode_log_state(control, rows.blob(0)));
    missing = rows.integer(1) != 0 ? state.head() + 1 : state.missing().last();
  }
  if (!missing) {
    control_gaps_.erase(control);
    return false;
  }
  ControlGap& gap = control_gaps_[control];
  if (*missing > gap.last) gap = {*missing, now};
  return now - gap.since < std::chrono::days(1);
}

void StoredLogs::follow(std::shared_ptr<const series::Corrections> corrections) {
  corrections_changed_ = corrections_changed_ || corrections != corrections_;
  corrections_ = std::move(corrections);
}

bool StoredLogs::selects(const series::Correction& correction, const LogId& log) const {
  const std::string node = log.node.to_string();
  return (correction.entries.empty() || correction.entries.contains(log)) &&
         (correction.nodes.empty() || std::ranges::count(correction.nodes, node) > 0 ||
          std::ranges::count(correction.nodes, replaced_.present(node)) > 0);
}

Result<std::optional<bool>> StoredLogs::is_before(const series::FollowedLog& log, Seq seq,
                                                  const series::Correction& correction) {
  DUNLIN_ASSIGN(const std::optional<Hlc> written, follower_.clock_of(log, seq));
  if (!written) return {std::nullopt};
  const auto lag = correction.lags.find(log.log.node.to_string());
  const UtcMicros clock = static_cast<UtcMicros>(written->millis()) * 1000;
  const UtcMicros behind =
      lag == correction.lags.end() ? 0 : std::clamp<UtcMicros>(lag->second, 0, kLatestUtc);
  return std::optional(clock + behind < correction.written_before);
}

std::set<std::string> StoredLogs::lacking(const LogId& log, const series::Lack& lack) const {
  std::set<std::string> names;
  for (const std::string& written : lack.streams) {
    const series::Catalog::Shape* const shape = catalog_->find(log.node, written).second;
    const std::string& name = shape != nullptr ? shape->stream->name : written;
    if (name.empty() || filter_.takes_stream(name)) names.insert(name);
  }
  return names;
}

Result<IntervalSet> StoredLogs::incomplete(const series::FollowedLog& log,
                                           const IntervalSet& entries,
                                           const std::set<std::string>* streams) {
  DUNLIN_ASSIGN(const auto found, follower_.incomplete(log, entries));
  IntervalSet all;
  for (const series::IncompleteEntries& each : found) {
    const std::set<std::string> names = lacking(log.log, each.lack);
    if (streams != nullptr ? lacks_any(names, *streams) : !names.empty()) all.insert(each.entries);
  }
  return all;
}

Result<std::vector<StoredLog>> StoredLogs::changed(bool all) {
  if (all) follower_.rescan();
  DUNLIN_ASSIGN(std::vector<series::FollowedLog> logs, follower_.poll());
  // Limit how often the catalog is loaded. Loading is slow in a large fleet, and any device can
  // make the catalog stale at any time.
  const Instant began = steady_now();
  bool renamed = false;
  if (all || (!logs.empty() && began >= next_names_)) {
    // A sink goes on with the former names while tables.db cannot be read.
    Result<series::Replacements> read = series::Replacements::beside(path_);
    if (!read.ok() && corrections_ != nullptr && !corrections_->empty()) return read.error();
    renamed = read.ok() && read->renamed != replaced_.renamed;
    if (read.ok()) replaced_ = *std::move(read);
    next_names_ = began + std::chrono::seconds(1);
  }
  if (corrections_changed_ || all || renamed ||
      (catalog_version_ != follower_.catalog_version() && began >= next_load_)) {
    DUNLIN_ASSIGN(catalog_, follower_.catalog(replaced_.with_boards_apart(), corrections_));
    corrections_changed_ = false;
    next_load_ = began + kCatalogRest * (steady_now() - began);
    catalog_version_ = follower_.catalog_version();
  }
  std::vector<StoredLog> out;
  for (series::FollowedLog& log : logs) {
    const series::Catalog::Log* const known = catalog_->find(log.log);
    out.push_back(
        {std::move(log), known != nullptr && !filter_.devices.matches(known->name, known->names)});
  }
  return out;
}

Result<std::vector<series::SegmentRows::Part>> StoredLogs::decode(
    const series::FollowedSegment& segment, const series::Catalog::Log& log, bool values,
    series::SegmentRows& rows) {
  // Outputs get the board that took a reading, but corrections name devices as queries do.
  std::optional<series::Catalog::Log> shown;
  series::Corrector corrector(follower_.db(), *catalog_);
  bool touched = false;
  if (log.corrected) {
    shown = log;
    shown->node = replaced_.present(log.node);
    shown->name = replaced_.name_of(shown->node, log.name);
    DUNLIN_ASSIGN(touched, corrector.touches(*shown, segment.interval));
  }
  values = values || touched;
  DUNLIN_TRY(
      rows.decode(segment, log,
                  {.columns = std::vector<bool>(values ? 0 : 1), .times = values, .rows = values}));
  std::vector<series::SegmentRows::Part> parts = rows.parts();
  if (touched) DUNLIN_TRY(corrector.apply(*shown, rows));
  return parts;
}

std::optional<std::size_t> StoredLogs::add(const series::FollowedSegment& segment,
                                           const Request& request, Batch& batch, Collected& out) {
  const series::Catalog::Log* const log = catalog_->find(request.log.log);
  if (log != nullptr && !filter_.devices.matches(log->name, log->names)) return kSegmentWeight;
  auto rows = std::make_unique<series::SegmentRows>();
  std::vector<series::SegmentRows::Part> written;
  if (log != nullptr) {
    auto decoded = decode(segment, *log, request.values, *rows);
    if (!decoded.ok()) {
      out.damage = decoded.error().context;
      return std::nullopt;
    }
    written = *std::move(decoded);
  }
  std::uint64_t defined = 0;
  bool timed = true;
  for (const series::SegmentRows::Part& part : written) {
    defined += part.end - part.begin;
    const bool has_time = part.started && (!part.provisional || request.provisional);
    timed = timed && (has_time || !segment.fresh.contains(part.seq));
  }
  // The catalog leaves out a definition of compacted readings only after they are gone.
  if (defined < segment.readings && log != nullptr && (log->over_quota || log->purged) &&
      !catalog_->over_quota().contains(log->log.node)) {
    const auto covered = storage::History(follower_.db()).coverage(log->id);
    if (covered.ok() && covered->entries.contains(segment.interval)) defined = segment.readings;
  }
  const bool overdue = request.overdue.contains(*segment.fresh.first());
  if (overdue && defined < segment.readings)
    out.damage = "readings of log " + request.log.log.to_string() + ": their stream is not defined";
  if (defined < segment.readings || (!timed && (!overdue || request.awaits_anchors)))
    return std::nullopt;
  const auto has_points = [](const auto& part) { return part.columns->shape->has_points(); };
  std::map<Seq, std::int64_t> logged;
  if (request.values && std::ranges::any_of(rows->parts(), has_points)) {
    Result<std::map<Seq, std::int64_t>> times =
        logged_times(segment, *log, {follower_.db(), *catalog_});
    if (!times.ok()) {
      out.damage = times.error().context;
      return std::nullopt;
    }
    logged = *std::move(times);
  }
  std::size_t weight = kSegmentWeight;
  for (const series::SegmentRows::Part& part : written) {
    // Count the readings that are not wanted, too, because the batch keeps the whole segment.
    weight += (part.end - part.begin) * (1 + part.columns->fields.size() / kFieldsPerWeight);
    weight += text_bytes_of(part) / kTextBytesPerWeight;
    if (request.with_deleted && segment.fresh.contains(part.seq))
      batch.with_deleted.push_back({log, part});
  }
  const series::SegmentRows::Columns* columns = nullptr;
  std::vector<Block>* blocks = nullptr;
  for (const series::SegmentRows::Part& part : rows->parts()) {
    if (!segment.fresh.contains(part.seq)) continue;
    if (std::exchange(columns, part.columns) != part.columns) {
      const std::string& stream = columns->shape->stream->name;
      blocks = filter_.takes_stream(stream) ? &batch.streams[stream] : nullptr;
    }
    if (blocks == nullptr) continue;
    blocks->push_back({log, part});
    batch.has_undated = batch.has_undated || !part.started;
    if (!logged.empty()) blocks->back().logged = logged[part.seq];
    batch.readings += part.end - part.begin;
  }
  batch.segments.push_back(std::move(rows));
  return weight;
}

Result<StoredLogs::Collected> StoredLogs::collect(const Request& request, Batch& batch) {
  batch.catalog = catalog_;
  Collected out;
  IntervalSet unwanted = request.wanted.complement({1, kSeqMax});
  while (unwanted.first_absent(1) <= kSeqMax) {
    if (out.weight >= request.weight_max) {
      out.more = true;
      return out;
    }
    DUNLIN_ASSIGN(const auto segment, follower_.next(request.log, unwanted));
    if (!segment) break;  // retention has just deleted the rest
    unwanted.insert(segment->fresh);
    out.continues = segment->continues;
    std::set<std::string> lacks = lacking(request.log.log, segment->lack);
    const bool overdue = request.overdue.contains(segment->interval.first);
    if (!lacks.empty() && segment->readings == 0 && request.whole == nullptr &&
        (overdue || !segment->lack.may_return)) {
      out.gone.insert(segment->fresh);
      out.weight += kSegmentWeight;
      continue;
    }
    // Once the cursor has an entry, nobody sends its other readings. So give the peers some time.
    const bool waits =
        request.whole != nullptr
            ? lacks_any(lacks, *request.whole)
            : !lacks.empty() && (request.shared || segment->lack.may_return) && !overdue;
    const std::optional<std::size_t> weight =
        waits ? std::nullopt : add(*segment, request, batch, out);
    if (waits) out.weight += static_cast<std::size_t>(segment->readings);
    if (weight) {
      if (!lacks.empty()) batch.incomplete[request.log.log].insert(segment->fresh);
      batch.lacking.merge(lacks);
      batch.rebuilt_times.extend(segment->times);
    }
    (weight ? batch.entries[request.log.log] : out.unready).insert(segment->fresh);
    out.weight += weight.value_or(kSegmentWeight);
    if (batch.segments.size() >= request.segments_max)
      out.weight = std::max(out.weight, request.weight_max);
  }
  return out;
}

Result<Entries> StoredLogs::entries_since(UtcMicros time, UtcMicros until) {
  // Some readings have only a provisional time. Include their segments if their UTC
  // time is still unknown, or is not before `time`.
  DUNLIN_ASSIGN(storage::Statement select, follower_.db().prepare(R"sql(
SELECT node, epoch, track, first, last FROM log_spans s JOIN logs l ON l.id = s.log
WHERE track NOT IN (0, 2) AND (time_max >= ?1 AND time_min <= min(?2, time_max) OR readings = 0
  OR s.id IN (SELECT segment FROM boot_spans LEFT JOIN anchored_spans a USING (segment)
   WHERE ifnull(a.time_max >= ?1, true))))sql",
                                                                  time, until));
  Entries entries;
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const LogId log, storage::read_log_id(select, 0));
    entries[log].insert(
        Interval{storage::loaded(select.integer(3)), storage::loaded(select.integer(4))});
  }
  DUNLIN_ASSIGN(const bool has_history, storage::has_history(follower_.db()));
  if (!has_history) return entries;
  const storage::History history(follower_.db());
  DUNLIN_ASSIGN(const auto mixed, history.select<storage::SeriesInfo>(
                                      "SELECT record FROM history_series WHERE mixed"));
  for (const storage::SeriesInfo& series : mixed) {
    if (series.key.tags != storage::SeriesKey::kUntimed) continue;
    DUNLIN_ASSIGN(const auto chunks, history.chunks(series));
    for (const storage::ChunkInfo& chunk : chunks) entries[chunk.log].insert(chunk.entries);
  }
  return entries;
}

Result<void> StoredLogs::find_rewrites(UtcMicros time, const series::OnRewrite& tell) {
  DUNLIN_ASSIGN(const bool has_history, storage::has_history(follower_.db()));
  if (!has_history) return {};
  const auto report = [&](const storage::ChunkInfo& chunk) -> Result<void> {
    const series::Catalog::Shape* const shape =
        catalog_->definition(chunk.log.node, chunk.log.epoch, chunk.definition);
    if (shape != nullptr && shape->has_points())
      tell({shape->stream->name, name_of(chunk.log.node), chunk.log, chunk.entries.last, true,
            names_of(chunk.log.node)});
    return {};
  };
  using State = storage::ChunkInfo::State;
  return storage::History(follower_.db())
      .for_each<storage::ChunkInfo>(report,
                                    "SELECT record, max(time_max) FROM history_index"
                                    " WHERE state IN (?, ?) AND time_max >= ? GROUP BY series",
                                    static_cast<std::int64_t>(State::shadowed),
                                    static_cast<std::int64_t>(State::late), time);
}

}  // namespace dunlin::gateway
