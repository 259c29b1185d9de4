#include "gateway/sinks/stored_logs.h"

#include <algorithm>

#include "common/base/wall_clock.h"
#include "common/codec/log_state_codec.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway {

namespace {

constexpr int kCatalogRest = 10;
constexpr std::size_t kSegmentWeight = 10;
constexpr std::size_t kFieldsPerWeight = 16;
constexpr std::size_t kTextBytesPerWeight = 256;

// Returns the size of a part's texts in an output's request. That can far exceed the size of the
// segment, which stores a repeated text only once.
std::size_t text_bytes_of(const query::SegmentRows::Part& part) {
  std::size_t bytes = 0;
  for (const query::FieldColumn& values : part.columns->fields) {
    if (values.cells().texts.empty()) continue;
    for (std::size_t at = part.begin; at < part.end; ++at)
      bytes += values.tag(at) == CellTag::text ? values.text(at).size() : 0;
  }
  return bytes;
}

}  // namespace

Result<std::unique_ptr<StoredLogs>> StoredLogs::open(const std::string& path, SinkFilter filter) {
  DUNLIN_ASSIGN(storage::LogFiles files, storage::open_log_files(path));
  std::unique_ptr<StoredLogs> logs(new StoredLogs(std::move(files), std::move(filter)));
  DUNLIN_ASSIGN(logs->select_state_,
                logs->files_.db.prepare("SELECT state FROM logs WHERE id = ?"));
  return logs;
}

const query::Catalog::Log* StoredLogs::find(const LogId& log) const {
  const auto found = std::ranges::lower_bound(
      catalog_->logs(), std::tuple(log.node, storage::stored(log.epoch.value)), {},
      [](const auto& each) {
        return std::tuple(each.log.node, storage::stored(each.log.epoch.value));
      });
  for (auto it = found; it != catalog_->logs().end() && it->log.node == log.node; ++it)
    if (it->log == log) return &*it;
  return nullptr;
}

std::string StoredLogs::name_of(const NodeId& node) const {
  const auto found = std::ranges::lower_bound(catalog_->logs(), node, {},
                                              [](const auto& each) { return each.log.node; });
  return found != catalog_->logs().end() && found->log.node == node ? found->name : "";
}

Result<StoredLog> StoredLogs::read(const storage::FeedLog& log) {
  DUNLIN_ASSIGN(const bool found, select_state_.bind(1, log.id).step());
  if (!found) return StoredLog{.feed = log};
  const Result<LogState> state = decode_log_state(log.log, select_state_.blob(0));
  select_state_.reset();
  if (!state.ok()) return storage::as_corrupt(state.error());
  return StoredLog{.feed = log, .held = state->held(), .released = state->released()};
}

Result<std::vector<StoredLog>> StoredLogs::changed(bool all) {
  if (all) {
    feed_ = storage::Feed(files_);
    DUNLIN_ASSIGN(const std::string branches, storage::read_branches(files_));
    stale_ = std::exchange(branches_, branches) != branches || stale_;
  }
  DUNLIN_ASSIGN(const std::vector<storage::FeedLog> logs, feed_.changed());
  std::vector<StoredLog> out;
  for (const storage::FeedLog& log : logs) {
    if (holds_tables(log.log.track)) continue;
    DUNLIN_ASSIGN(StoredLog stored, read(log));
    // The catalog changes with a node's control log, and when a log is new.
    const Seq entries = log.log.track == kControlTrack ? stored.held.count() : 0;
    const auto [known, added] = control_entries_.try_emplace(log.log, entries);
    stale_ = std::exchange(known->second, entries) != entries || added || stale_;
    if (log.log.track != kControlTrack) out.push_back(std::move(stored));
  }
  // Limit how often the catalog is loaded. Loading is slow in a large fleet, and any device can
  // make the catalog stale at any time.
  if (const Instant began = steady_now(); stale_ && (all || began >= next_load_)) {
    DUNLIN_ASSIGN(catalog_, query::Catalog::load(files_.db));
    next_load_ = began + kCatalogRest * (steady_now() - began);
    stale_ = false;
    catalog_version_ += 1;
  }
  for (StoredLog& stored : out) {
    const query::Catalog::Log* const known = find(stored.feed.log);
    stored.excluded = known != nullptr && !filter_.devices.matches(known->name);
    if (known == nullptr || known->last >= kSeqMax) continue;
    stored.last = known->last;
    stored.held.erase(Interval{stored.last + 1, kSeqMax});
    stored.released.erase(Interval{stored.last + 1, kSeqMax});
  }
  return out;
}

std::optional<std::size_t> StoredLogs::add(const storage::FeedSegment& segment,
                                           const Request& request, Batch& batch, Collected& out) {
  const query::Catalog::Log* const log = find(request.log.log);
  if (log != nullptr && !filter_.devices.matches(log->name)) return kSegmentWeight;
  auto rows = std::make_unique<query::SegmentRows>();
  if (log != nullptr) {
    const Result<void> decoded = rows->decode(
        segment.body, *log, segment.interval.first, segment.interval.last,
        {.columns = std::vector<bool>(request.values ? 0 : 1), .times = request.values});
    if (!decoded.ok()) {
      out.damage = decoded.error().context;
      return std::nullopt;
    }
  }
  std::uint64_t defined = 0;
  bool timed = true;
  for (const query::SegmentRows::Part& part : rows->parts()) {
    defined += part.end - part.begin;
    timed = timed && (part.started || !segment.fresh.contains(part.seq));
  }
  const bool overdue = request.overdue.contains(*segment.fresh.first());
  if (overdue && defined < segment.readings)
    out.damage = "readings of log " + request.log.log.to_string() + ": their stream is not defined";
  if (defined < segment.readings || (!timed && !overdue)) return std::nullopt;
  std::size_t weight = kSegmentWeight;
  const query::SegmentRows::Columns* columns = nullptr;
  std::vector<Block>* blocks = nullptr;
  for (const query::SegmentRows::Part& part : rows->parts()) {
    // Count the entries that are not wanted, too, because the batch keeps the whole segment.
    weight += (part.end - part.begin) * (1 + part.columns->fields.size() / kFieldsPerWeight);
    weight += text_bytes_of(part) / kTextBytesPerWeight;
    if (!segment.fresh.contains(part.seq)) continue;
    if (std::exchange(columns, part.columns) != part.columns) {
      const std::string& stream = columns->shape->stream->name;
      blocks = filter_.takes_stream(stream) ? &batch.streams[stream] : nullptr;
    }
    if (blocks == nullptr) continue;
    blocks->push_back({log, part});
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
    DUNLIN_ASSIGN(const auto segment, feed_.next(request.log, unwanted));
    if (!segment) break;  // retention has just deleted the rest
    unwanted.insert(segment->fresh);
    const std::optional<std::size_t> weight = add(*segment, request, batch, out);
    (weight ? batch.entries[request.log.log] : out.unready).insert(segment->fresh);
    out.weight += weight.value_or(kSegmentWeight);
  }
  return out;
}

Result<Entries> StoredLogs::entries_since(UtcMicros time) {
  Entries entries;
  for (const std::string& schema : files_.schemas) {
    // Some readings have only a time since their device's boot. Include their segments if their UTC
    // time is still unknown, or is not before `time`.
    DUNLIN_ASSIGN(
        storage::Statement select,
        files_.db.prepare("SELECT node, epoch, track, first, last FROM " + schema +
                          ".segments s JOIN " + schema +
                          ".logs l ON l.id = s.log"
                          " WHERE track NOT IN (0, 2) AND (time_max >= ?1 AND time_max >= time_min"
                          " OR readings = 0 OR s.id IN (SELECT segment FROM " +
                          schema + ".boot_spans LEFT JOIN " + schema +
                          ".anchored_spans a USING (segment)"
                          " WHERE ifnull(a.time_max >= ?1, true)))"));
    select.bind(1, time);
    while (true) {
      DUNLIN_ASSIGN(const bool more, select.step());
      if (!more) break;
      DUNLIN_ASSIGN(const LogId log, storage::read_log_id(select, 0));
      entries[log].insert(
          Interval{storage::loaded(select.integer(3)), storage::loaded(select.integer(4))});
    }
  }
  return entries;
}

}  // namespace dunlin::gateway
