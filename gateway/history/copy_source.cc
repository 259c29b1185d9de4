// Answers the requests of other gateways.
#include "common/core/codec/log_state_codec.h"
#include "common/storage/row_values.h"
#include "gateway/history/copy.h"

namespace dunlin::gateway::history {

namespace {

Result<TimeSpan> select_times(Job& job, std::string_view sql, const auto&... values) {
  DUNLIN_ASSIGN(storage::Statement select, job.db.cached(sql));
  TimeSpan times;
  select.with(values...);
  DUNLIN_FOR_EACH_ROW(select) {
    times.extend({select.integer(0), select.integer(1)});
  }
  return times;
}

// Fills one page. It lists the chunks of a series by their ids. A rewritten chunk gets a greater
// id, so compaction between two pages can repeat a reading, but cannot hide one.
class PageReader {
 public:
  PageReader(Job& job, const Catalog::Log& log, const FetchRecords& fetch, RecordPage& page)
      : job_(job), log_(log), fetch_(fetch), page_(page), at_(page.next) {}

  // These functions return false if the page is full.
  Result<bool> add_ranges();
  Result<bool> add_series();
  Result<bool> add_gaps();

 private:
  Result<bool> add_chunks_of(const SeriesInfo& series);
  Result<bool> is_exhaustive(const SeriesInfo& series, const ChunkInfo& chunk) const;
  bool take_room(std::size_t bytes) {
    return std::exchange(bytes_, bytes_ + bytes) == 0 || bytes_ <= kCopyPageBytes;
  }

  static constexpr std::size_t kRecordBytes = 160;
  static constexpr std::int64_t kRowsAtOnce = 512;
  Job& job_;
  const Catalog::Log& log_;
  const FetchRecords& fetch_;
  RecordPage& page_;
  CopyCursor& at_;
  std::size_t bytes_ = 0;
};

Result<bool> PageReader::add_ranges() {
  DUNLIN_ASSIGN(auto ranges, job_.history.select<storage::EntryRange>(
                                 "SELECT record FROM history_ranges WHERE log = ?1 AND last > "
                                 "max(?2, ?3 - 1) AND first <= ?4"
                                 " ORDER BY first LIMIT ?5 + 0",
                                 log_.id, at_.after, *fetch_.entries.first(),
                                 *fetch_.entries.last(), kRowsAtOnce));
  for (storage::EntryRange& range : ranges) {
    if (fetch_.entries.intersects(range.entries)) {
      DUNLIN_ASSIGN(storage::EntryClocks clocks, job_.history.clocks(log_.id, range));
      if (!take_room(kRecordBytes + sizeof(NodeId) * range.senders.size() +
                     std::max(storage::encode_record(clocks).size(), clocks.size() / 2)))
        return false;
      range.arrived = job_.now.running - range.arrived;
      page_.ranges.push_back({range, std::move(clocks)});
    }
    at_.after = storage::stored(range.entries.last);
  }
  return std::ssize(ranges) < kRowsAtOnce;
}

Result<bool> PageReader::is_exhaustive(const SeriesInfo& series, const ChunkInfo& chunk) const {
  if (chunk.has_readings()) return false;
  DUNLIN_ASSIGN(const auto around, job_.history.chunks(series, chunk.times));
  for (const ChunkInfo& other : around) {
    if (other.id != chunk.id && may_share(other, chunk)) return false;
  }
  for (const std::string& stream : {series.key.stream, std::string()}) {
    DUNLIN_ASSIGN(const auto gaps, gaps_of(job_.history, series.key.node, stream));
    for (const Gap& gap : gaps) {
      if (!gap.rolled_up && gap.times.overlaps(chunk.times) &&
          gap.log.value_or(chunk.log) == chunk.log &&
          may_match(gap.series, {.tags = series.key.tags}))
        return false;
    }
  }
  return true;
}

Result<bool> PageReader::add_chunks_of(const SeriesInfo& series) {
  const TimeSpan times = series.key.tags == storage::SeriesKey::kUntimed ? kAllTimes : fetch_.times;
  DUNLIN_ASSIGN(
      const auto chunks,
      job_.history.select<ChunkInfo>(
          "SELECT record FROM history_index WHERE series = ?1 AND id > ?2 AND time_max >= ?3"
          " AND time_min <= ?4 ORDER BY id LIMIT ?5 + 0",
          series.id, at_.after, times.first, times.last, kRowsAtOnce));
  for (const ChunkInfo& chunk : chunks) {
    if (chunk.log == fetch_.log && fetch_.entries.intersects(chunk.entries)) {
      if (!take_room(static_cast<std::size_t>(chunk.bytes) + 8)) return false;
      DUNLIN_ASSIGN(std::optional<ChunkRecord> record, job_.read(series, chunk));
      DUNLIN_TRY(job_.commit());  // a damaged chunk has left a gap
      DUNLIN_ASSIGN(const bool exhaustive, is_exhaustive(series, chunk));
      if (record) page_.chunks.push_back({*std::move(record), chunk.id > at_.newest, exhaustive});
    }
    at_.after = chunk.id;
  }
  return std::ssize(chunks) < kRowsAtOnce;
}

// Mixed series come first, because their readings may move into the others.
Result<bool> PageReader::add_series() {
  constexpr std::int64_t kUnmixed = std::int64_t{1} << 48;
  DUNLIN_ASSIGN(
      const auto all,
      job_.history.select<SeriesInfo>(
          "SELECT record, id + iif(mixed, 0, ?2) AS place FROM history_series WHERE node = ?1"
          " AND place >= ?3 AND ?4 IN ('', stream) ORDER BY place LIMIT ?5 + 0",
          fetch_.log.node.bytes, kUnmixed, at_.series, fetch_.stream, kRowsAtOnce));
  for (const SeriesInfo& series : all) {
    const std::int64_t place = series.id + (series.key.is_mixed() ? 0 : kUnmixed);
    if (std::exchange(at_.series, place) != place) at_.after = 0;
    if (!may_match(series.key, fetch_)) continue;
    DUNLIN_ASSIGN(const bool whole, add_chunks_of(series));
    if (!whole) return false;
  }
  return std::ssize(all) < kRowsAtOnce;
}

Result<bool> PageReader::add_gaps() {
  std::set<std::string> streams{""};
  for (const auto& [id, shape] : *log_.definitions) streams.insert(shape->written);
  DUNLIN_ASSIGN(std::vector<Gap> all, gaps_of(job_.history, NodeId(), ""));  // of unknown nodes
  for (const std::string& stream : streams) {
    DUNLIN_ASSIGN(const auto gaps, gaps_of(job_.history, fetch_.log.node, stream));
    all.insert(all.end(), gaps.begin(), gaps.end());
  }
  std::ranges::sort(all, {}, &Gap::id);
  for (const Gap& gap : all) {
    if (gap.id <= at_.after || awaits_copy(gap) || is_of_head(gap) ||
        !may_match(gap.series, fetch_))
      continue;
    if (!take_room(kRecordBytes + gap.series.stream.size() + gap.series.tags.size())) return false;
    page_.gaps.push_back(gap);
    at_.after = gap.id;
  }
  return true;
}

}  // namespace

bool may_match(const storage::SeriesKey& key, const FetchRecords& fetch) {
  return (fetch.stream.empty() || key.stream.empty() || key.stream == fetch.stream) &&
         (fetch.tags.empty() || key.tags.empty() || key.is_mixed() || key.tags == fetch.tags);
}

Result<std::vector<Gap>> gaps_of(const History& history, const NodeId& node,
                                 const std::string& stream) {
  DUNLIN_ASSIGN(auto gaps,
                history.select<Gap>("SELECT record, id FROM history_gaps WHERE author = ?1",
                                    storage::tag_key(stream, as_text(node.bytes), "")));
  std::erase_if(
      gaps, [&](const Gap& gap) { return gap.series.node != node || gap.series.stream != stream; });
  return gaps;
}

Result<LocalLog> LocalLog::read(Job& job, const LogId& log) {
  LocalLog out;
  DUNLIN_ASSIGN(
      storage::Statement select,
      job.db.cached("SELECT id, state FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?3"));
  select.with(log);
  DUNLIN_FOR_EACH_ROW(select) {
    out.id = select.integer(0);
    DUNLIN_ASSIGN(out.state, decode_log_state(log, select.blob(1)));
    DUNLIN_ASSIGN(out.coverage, job.history.coverage(out.id));
  }
  DUNLIN_ASSIGN(const auto gaps, gaps_of(job.history, log.node, ""));
  for (const Gap& gap : gaps) {
    if (!awaits_copy(gap) || gap.log != log) continue;
    out.missing.insert(gap.entries);
    out.missing_times.extend(gap.times);
    DUNLIN_ASSIGN(const auto ranges, job.history.ranges(out.id, gap.entries));
    for (const storage::EntryRange& range : ranges) {
      if (!range.senders.empty()) out.partial.insert(range.entries);
    }
  }
  out.partial = out.partial & out.missing;
  return out;
}

Result<void> append_head(Job& job, const Catalog::Log& log) {
  DUNLIN_TRY(job.commit());
  DUNLIN_ASSIGN(const std::int64_t newest,
                job.db.query_integer("SELECT ifnull(max(id), 0) FROM segments"));
  for (std::optional<Seq> from = 1; from;) {
    DUNLIN_ASSIGN(const Appended done, append_segments(job, log, {*from, newest}));
    DUNLIN_TRY(job.commit());
    from = done.next;
  }
  return {};
}

// After the stored logs come those that only gaps name.
Result<LogList> list_logs(Job& job, const ListLogs& request) {
  DUNLIN_ASSIGN(
      storage::Statement select,
      job.db.cached("SELECT id, NULL, node, epoch, track FROM logs WHERE id > ?1 UNION ALL"
                    " SELECT id + (1 << 48), record, 0, 0, 0 FROM history_gaps"
                    " WHERE stream = '' AND reason = ?2 AND id + (1 << 48) > ?1 ORDER BY 1"));
  LogList list;
  std::size_t bytes = 0;
  select.with(request.after, Gap::Reason::missing);
  DUNLIN_FOR_EACH_ROW(select) {
    const bool stored = select.blob(1).empty();
    std::optional<LogId> log;
    if (stored) {
      DUNLIN_ASSIGN(log, storage::read_log_id(select, 2));
    } else {
      DUNLIN_ASSIGN(const Gap gap, storage::decode_record<Gap>(select.blob(1)));
      log = gap.log;
    }
    if (!log || is_kept_whole(log->track)) continue;
    DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, *log));
    if (!stored && local.id != 0) continue;
    DUNLIN_ASSIGN(
        TimeSpan times,
        select_times(job,
                     "SELECT time_min, time_max FROM segments WHERE compacted = 0 AND log = ?1",
                     local.id));
    times.extend(local.coverage.times);
    times.extend(local.missing_times);
    const LogList::Item item{*log, local.state.held(), local.whole(), local.missing, times};
    bytes += encode_copy_message({0, LogList{0, {item}}}).size();
    if (bytes > kCopyPageBytes && !list.logs.empty()) return list;
    list.logs.push_back(item);
    list.next = select.integer(0);
  }
  list.next = 0;
  return list;
}

Result<RecordPage> read_page(Job& job, const FetchRecords& fetch) {
  RecordPage page{.next = fetch.cursor};
  CopyCursor& at = page.next;
  const Catalog::Log* const log = job.catalog.find(fetch.log);
  if (log == nullptr || is_kept_whole(fetch.log.track) || fetch.entries.empty() || at.stage < 0)
    return page;
  DUNLIN_ASSIGN(LocalLog local, LocalLog::read(job, fetch.log));
  if (!(fetch.entries - local.coverage.entries).empty()) {
    DUNLIN_TRY(append_head(job, *log));
    DUNLIN_ASSIGN(local, LocalLog::read(job, fetch.log));
  }
  page.covered = local.whole();
  if (at.stage == CopyCursor::kEnd) {
    DUNLIN_ASSIGN(page.times, select_times(job,
                                           "SELECT time_min, time_max FROM history_ranges WHERE "
                                           "log = ?1 AND last >= ?2 AND first <= ?3",
                                           log->id, *fetch.entries.first(), *fetch.entries.last()));
  }
  if (at.newest == 0) {
    DUNLIN_ASSIGN(at.newest, job.db.query_integer("SELECT ifnull(max(id), 0) FROM history_chunks"));
  }
  PageReader reader(job, *log, fetch, page);
  for (; at.stage < CopyCursor::kEnd; at = {at.stage + 1, 0, 0, at.newest}) {
    DUNLIN_ASSIGN(const bool whole, at.stage == CopyCursor::kRanges   ? reader.add_ranges()
                                    : at.stage == CopyCursor::kChunks ? reader.add_series()
                                                                      : reader.add_gaps());
    if (!whole) break;
  }
  return page;
}

}  // namespace dunlin::gateway::history
