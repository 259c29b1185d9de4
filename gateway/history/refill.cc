// Finds what another gateway's retention has taken from copied history.
#include "gateway/history/copy.h"

namespace dunlin::gateway::history {

namespace {

Result<std::vector<ChunkInfo>> rollups_at(Job& job, const storage::SeriesKey& key, TimeSpan times) {
  DUNLIN_ASSIGN(const std::optional<SeriesInfo> series, job.history.series(key));
  if (!series) return std::vector<ChunkInfo>();
  DUNLIN_ASSIGN(std::vector<ChunkInfo> chunks, job.history.chunks(*series, times));
  std::erase_if(chunks, std::mem_fn(&ChunkInfo::has_readings));
  return chunks;
}

// Returns whether a bound of this gateway may have made a gap, or would soon make it again.
Result<bool> is_near_bound(Job& job) {
  if (!job.options.raw_bytes_max.empty()) return true;
  if (job.options.bytes_max == 0) return false;
  DUNLIN_ASSIGN(const std::int64_t pages, job.db.query_integer("PRAGMA page_count"));
  DUNLIN_ASSIGN(const std::int64_t size, job.db.query_integer("PRAGMA page_size"));
  return static_cast<std::uint64_t>(pages * size) > job.options.bytes_max / 2;
}

}  // namespace

Result<std::optional<Refill>> Refill::plan(Job& job, const Retention& retention, const Gap& gap) {
  constexpr UtcMicros kStep = 7 * query::kDayMicros;
  if (gap.reason == Gap::Reason::size) {
    DUNLIN_ASSIGN(const bool bounded, is_near_bound(job));
    if (bounded) return {std::nullopt};
  }
  SeriesInfo series{.key = gap.series};
  if (series.key.tags.empty()) series.key.tags = storage::SeriesKey::kOverflow;
  DUNLIN_ASSIGN(auto keeps, keeps_of(job, retention, series));
  const auto stays = [&](Duration age) {
    return age == Duration() || gap.times.last > job.now.utc - (age - expiry_step(age)).count();
  };
  std::vector<const Catalog::Log*> logs;
  bool keeps_raw = true, copied = false;
  for (const Catalog::Log& log : job.catalog.logs_of(gap.series.node)) {
    if (is_kept_whole(log.log.track)) continue;
    DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, log.log));
    if (!local.partial.empty()) return {std::nullopt};
    logs.push_back(&log);
    if (!local.coverage.times.overlaps(gap.times)) continue;
    const Keep& keep = keeps[log.log.track];
    if (!stays(gap.rolled_up ? keep.raw : keep.hourly)) return {std::nullopt};
    keeps_raw = keeps_raw && stays(keep.raw);
  }
  Refill out{gap.times.intersection({saturating_add(gap.times.last, -kStep), gap.times.last})};
  // A record of rollups goes as a whole.
  for (TimeSpan before; std::exchange(before, out.times) != out.times;) {
    DUNLIN_ASSIGN(out.rollups, rollups_at(job, gap.series, out.times));
    for (const ChunkInfo& each : out.rollups) out.times.extend(each.times);
  }
  for (const Catalog::Log* const log : logs) {
    FetchRecords fetch{log->log,        {},        gap.series.stream,
                       gap.series.tags, out.times, {CopyCursor::kChunks}};
    DUNLIN_ASSIGN(const auto ranges, job.history.ranges(log->id, {1, log->last}));
    for (const storage::EntryRange& range : ranges) {
      if (!range.times.overlaps(gap.times) && !range.times.overlaps(out.times)) continue;
      copied = copied || !range.senders.empty();
      fetch.entries.insert(range.entries);
    }
    fetch.entries = fetch.entries & to_set({1, log->last});
    if (!fetch.entries.empty()) out.fetches.push_back(std::move(fetch));
  }
  if (!copied) return {std::nullopt};
  // A copy must not replace what we have made of signed readings.
  const auto is_own = [](const ChunkInfo& each) { return each.senders.empty(); };
  if (!keeps_raw || std::ranges::any_of(out.rollups, is_own) || series.key.is_mixed())
    out.fetches.clear();
  return {std::move(out)};
}

Result<bool> Refill::make_way(Job& job, const Gap& gap) const {
  DUNLIN_ASSIGN(const auto present, rollups_at(job, gap.series, times));
  DUNLIN_ASSIGN(const auto same, job.history.select<Gap>(
                                     "SELECT record, id FROM history_gaps WHERE id = ?1", gap.id));
  if (same.empty() || storage::encode_record(same[0]) != storage::encode_record(gap) ||
      !std::ranges::equal(present, rollups, {}, &ChunkInfo::id, &ChunkInfo::id))
    return false;
  Gap rest = gap;
  for (const ChunkInfo& each : present) {
    job.remove(each);
    job.write([each](History& to) { return to.invalidate(each.series, each.times); });
    rest.readings -= std::min(rest.readings, each.readings);
  }
  job.write([gap](History& to) { return to.remove(gap); });
  rest.times.last = saturating_add(times.first, -1);
  if (gap.times.first < times.first) job.add(rest);
  return true;
}

}  // namespace dunlin::gateway::history
