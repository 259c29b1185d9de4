#include "gateway/history/job.h"

#include "common/base/telemetry/log.h"
#include "common/core/codec/wrapping.h"
#include "common/storage/logs/rollbacks.h"
#include "gateway/history/scrubber.h"

namespace dunlin::gateway::history {

Job::Job(storage::Connection& connection, const Catalog& known, const Options& given, Now time,
         std::uint64_t rollbacks, std::stop_token stop)
    : db(connection),
      catalog(known),
      options(given),
      history(connection),
      now(time),
      rollbacks_(rollbacks),
      stop_(std::move(stop)) {
  snapshot_.db = &db;
  snapshot_.catalog = &catalog;
  snapshot_.expired = [] { return false; };
}

Result<std::uint64_t> Job::count_rollbacks(storage::Connection& db) {
  DUNLIN_ASSIGN(const auto all, storage::read_rollbacks(db));
  std::uint64_t sum = 0;
  for (const auto& [log, rollbacks] : all) sum += rollbacks.times;
  return sum;
}

void Job::write(Change change, std::size_t bytes) {
  constexpr std::size_t kChangeBytes = 300;
  changes_.push_back(std::move(change));
  bytes_ += kChangeBytes + bytes;
}

void Job::add(ChunkRecord chunk) {
  const std::size_t bytes = chunk.body.size();
  write(
      [added = std::move(chunk)](History& to) -> Result<void> {
        DUNLIN_TRY(to.add(added));
        return {};
      },
      bytes);
}

void Job::add(Gap gap) {
  if (gap.at == 0) gap.at = now.utc;
  write([gap](History& to) { return to.add(gap); });
}

void Job::remove(const ChunkInfo& chunk) {
  write([chunk](History& to) { return to.remove(chunk); });
}

Result<void> Job::commit() {
  const std::vector<Change> changes = std::exchange(changes_, {});
  bytes_ = 0;
  begun_.clear();
  if (stop_.stop_requested()) return {Errc::closed, "the gateway is stopping"};
  if (changes.empty()) return {};
  has_written_ = true;
  resolver_.reset();
  const auto apply = [&](storage::Connection& writer) -> Result<void> {
    DUNLIN_ASSIGN(const std::uint64_t rollbacks, count_rollbacks(writer));
    if (rollbacks != rollbacks_) return {Errc::backpressure, "a log was rolled back meanwhile"};
    History to(writer);
    for (const Change& change : changes) DUNLIN_TRY(change(to));
    for (const auto& [node, times] : std::exchange(removed, {}))
      DUNLIN_TRY(mark_for_truncation(writer, node, times));
    return {};
  };
  return options.use_store([&](storage::LogStore& store) { return store.change_history(apply); });
}

// Other writes wait for a transaction, and the WAL must have room for it.
Result<void> Job::commit_if_large() {
  constexpr std::uint64_t kLargeBytes = 1 << 20;
  const bool large =
      bytes_ >= kLargeBytes || (options.bytes_max > 0 && bytes_ >= options.bytes_max / 32);
  return large || stop_.stop_requested() ? commit() : Result<void>();
}

Result<void> Job::begin_with(const NodeId& node) {
  if (begun_.contains(node)) DUNLIN_TRY(commit());
  begun_.insert(node);
  return {};
}

series::Resolver& Job::resolver() {
  if (resolver_) return *resolver_;
  resolver_.emplace(snapshot_, series::WantedFields(), false).on_split(options.on_split);
  resolver_->on_rewrite(options.on_rewrite);
  return *resolver_;
}

Result<std::optional<series::StoredSeries>> Job::open(const SeriesInfo& series) {
  const auto [log, shape] = catalog.find(series.key.node, series.key.stream);
  if (log == nullptr) return {std::nullopt};
  DUNLIN_ASSIGN(series::StoredSeries found, resolver().series(series, *log, *shape));
  return std::optional(std::move(found));
}

Result<std::vector<SeriesInfo>> Job::related(const storage::SeriesKey& key) {
  std::vector<SeriesInfo> all;
  const auto [log, shape] = catalog.find(key.node, key.stream);
  if (log == nullptr || key.is_mixed() || (!shape->stream->joins && log->stamp == 0)) {
    DUNLIN_ASSIGN(std::optional<SeriesInfo> own, history.series(key));
    if (own) all.push_back(*std::move(own));
    return all;
  }
  DUNLIN_ASSIGN(const auto found, resolver().related(*log, *shape, key.tags));
  for (const series::StoredSeries& each : found) {
    DUNLIN_ASSIGN(std::optional<SeriesInfo> info, history.series(each.id));
    if (info) all.push_back(*std::move(info));
  }
  return all;
}

Result<std::optional<ChunkRecord>> Job::read(const SeriesInfo& series, const ChunkInfo& chunk) {
  Result<ChunkRecord> record = history.record(chunk);
  while (!record.ok() && record.error().code == Errc::corrupt) {
    DUNLIN_ASSIGN(const bool repaired, repair_met_page(options.use_store));
    if (!repaired) break;
    record = history.record(chunk);
  }
  if (record.ok()) return std::optional(*std::move(record));
  if (record.error().code != Errc::corrupt) return record.error();
  telemetry::error("chunk_damaged", {{"stream", series.key.stream}, {"readings", chunk.readings}});
  remove(chunk);
  add(Gap{.series = series.key,
          .times = chunk.times,
          .reason = Gap::Reason::damaged,
          .readings = chunk.readings,
          .log = chunk.log,
          .entries = chunk.entries});
  return {std::nullopt};
}

void sort_rows(const ChunkRows& rows, std::span<std::uint32_t> order) {
  const auto place = [&rows](std::uint32_t row) {
    return std::tuple(rows.times[row], rows.entries[row], rows.ranks[row]);
  };
  if (!std::ranges::is_sorted(order, {}, place)) std::ranges::stable_sort(order, {}, place);
}

std::vector<ChunkRecord> make_chunks(const ChunkRecord& like, const ChunkRows& rows,
                                     std::span<const std::uint32_t> order,
                                     std::optional<UtcMicros> started) {
  constexpr std::size_t kCellsMax = 64 * 1024;
  std::size_t rows_max = std::min(kChunkRowsMax, kCellsMax / (rows.columns.size() + 1));
  const auto window = [&](std::uint32_t row) {
    return window_of(saturating_add(rows.times[row], started.value_or(0)));
  };
  // A sample spares most long series a second attempt.
  if (constexpr std::size_t kSample = 256; order.size() > 12 * kSample) {
    rows_max = std::clamp<std::size_t>(
        kSample * kChunkBytesMax / rows.encode(order.first(kSample)).size(), 1, rows_max);
  }
  std::vector<ChunkRecord> chunks;
  while (!order.empty()) {
    const auto in_window = static_cast<std::size_t>(
        std::ranges::upper_bound(order, window(order[0]), {}, window) - order.begin());
    const std::size_t pieces = (in_window + rows_max - 1) / rows_max;
    const std::size_t even = (in_window + pieces - 1) / pieces;
    // Readings of the same time stay together if they can.
    std::size_t size = even;
    while (size > even / 2 && size < in_window &&
           rows.times[order[size]] == rows.times[order[size - 1]])
      --size;
    if (size <= even / 2) size = even;
    ChunkRecord chunk = storage::record_of(like, rows, order.first(size), started);
    if (chunk.body.size() > kChunkBytesMax && size > 1) {
      rows_max = std::max<std::size_t>(size * (kChunkBytesMax * 7 / 8) / chunk.body.size(), 1);
      continue;
    }
    chunks.push_back(std::move(chunk));
    order = order.subspan(size);
  }
  return chunks;
}

void add_chunks(Job& job, const ChunkRecord& like, const ChunkRows& rows,
                std::span<const std::uint32_t> order, std::optional<UtcMicros> started) {
  for (ChunkRecord& chunk : make_chunks(like, rows, order, started)) job.add(std::move(chunk));
}

std::optional<UtcMicros> started_of(const ChunkRecord& record, const ChunkRows& rows) {
  if (record.tags == storage::SeriesKey::kUntimed) return std::nullopt;
  return wrapping_sub(record.times.first, rows.times.front());
}

}  // namespace dunlin::gateway::history
