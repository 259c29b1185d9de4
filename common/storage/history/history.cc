#include "common/storage/history/history.h"

#include <numeric>

#include "common/core/codec/checksum.h"
#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"
#include "common/core/log/tags.h"
#include "common/storage/history/resolved_series.h"
#include "common/storage/history/unused_definitions.h"
#include "common/storage/logs/schema.h"
#include "common/storage/meta.h"
#include "common/storage/repair/page_file.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

std::int64_t series_key(const SeriesKey& key) {
  return tag_key(key.stream, as_text(key.node.bytes), key.tags);
}

Result<std::vector<std::int64_t>> keys_of(const SeriesKey& series) {
  std::vector<std::int64_t> keys{series_key(series)};
  if (series.is_mixed()) return keys;
  DUNLIN_ASSIGN(const Tags tags, tags_from_json(series.tags));
  for (const auto& [tag, value] : tags) keys.push_back(tag_key(series.stream, tag, value));
  return keys;
}

std::int64_t derived_id(const ChunkInfo& chunk, History::Derived what) {
  return 2 * chunk.id + static_cast<int>(what);
}

// A leaf page holds the beginnings of several chunks, and its loss costs all of them. The padding
// makes SQLite keep a 16th of each chunk there, so the pages of a 4 KiB sector cost at most
// 128 KiB. No other chunk fits beside the longest beginning.
std::size_t padding_for(std::size_t bytes, std::int64_t page_bytes) {
  constexpr std::size_t kRowHeaderMin = 4, kRowHeaderMax = 8;
  const std::size_t usable = static_cast<std::size_t>(page_bytes) - kPageTrailerBytes;
  const std::size_t wanted = std::min(bytes / 16, usable - 64);
  std::size_t padding = 0;
  while (local_bytes(bytes + padding + kRowHeaderMin, usable) < wanted ||
         local_bytes(bytes + padding + kRowHeaderMax, usable) < wanted)
    padding += 8;
  return padding;
}

Result<void> run_cached(Connection& db, std::string_view sql, const auto&... values) {
  DUNLIN_ASSIGN(Statement statement, db.cached(sql));
  return statement.run(values...);
}

using TagRows = std::vector<std::pair<std::int64_t, std::int64_t>>;  // keys with their series

// Gives a series its id, and inserts it. Its rows for `history_tags` go to `tags`.
Result<void> insert_series(Connection& db, SeriesInfo& series, TagRows& tags) {
  // The record has the id, so asking for it first spares a second write.
  DUNLIN_ASSIGN(series.id, db.cached_integer(R"sql(
SELECT 1 + max(ifnull((SELECT seq FROM sqlite_sequence WHERE name = 'history_series'), 0),
  ifnull((SELECT max(id) FROM history_series), 0)))sql"));
  DUNLIN_ASSIGN(const std::vector<std::int64_t> keys, keys_of(series.key));
  for (const std::int64_t key : keys) tags.emplace_back(key, series.id);
  return run_cached(db, "INSERT INTO history_series VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7)", series.id,
                    series.key.node.bytes, series.key.stream, series.key.is_mixed(),
                    !series.dirty.empty(), series.content, encode_record(series));
}

// The keys are hashes, so unsorted rows would each need another page.
Result<void> insert_tags(Connection& db, TagRows tags) {
  std::ranges::sort(tags);
  DUNLIN_ASSIGN(Statement insert, db.cached("INSERT OR IGNORE INTO history_tags VALUES(?1, ?2)"));
  for (const auto& [key, series] : tags) DUNLIN_TRY(insert.run(key, series));
  return {};
}

void cover(SeriesInfo& series, TimeSpan of_chunk) {
  std::int64_t span = 0;
  if (__builtin_sub_overflow(of_chunk.last, of_chunk.first, &span)) span = kAllTimes.last;
  series.span_max = std::max(series.span_max, span);
  series.time_max = std::max(series.time_max, of_chunk.last);
}

// Stores an encoded ChunkRecord, and sets the `id` and the `bytes` of `info`.
Result<void> insert_chunk(Connection& db, ByteView record, std::int64_t page_bytes,
                          ChunkInfo& info) {
  DUNLIN_TRY(run_cached(db, "INSERT INTO history_chunks VALUES(NULL, ?1, zeroblob(?2))", record,
                        padding_for(record.size(), page_bytes)));
  info.id = sqlite3_last_insert_rowid(db.raw());
  info.bytes = record.size();
  return {};
}

Result<void> delete_chunk(Connection& db, const ChunkInfo& chunk) {
  DUNLIN_TRY(run_cached(db,
                        "DELETE FROM history_index WHERE series = ?1 AND time_max = ?2 AND id = ?3",
                        chunk.series, chunk.times.last, chunk.id));
  // Whoever replaces a chunk that is gone already would double its readings.
  if (sqlite3_changes(db.raw()) != 1)
    return {Errc::backpressure, "the history has changed meanwhile"};
  DUNLIN_TRY(run_cached(db, "DELETE FROM history_chunks WHERE id = ?1", chunk.id));
  if (!chunk.has_patch && !chunk.has_hours) return {};
  return run_cached(db, "DELETE FROM history_derived WHERE id BETWEEN ?1 AND ?1 + 1", 2 * chunk.id);
}

template <typename Record>
Result<std::optional<Record>> first_of(Result<std::vector<Record>> all) {
  if (!all.ok()) return all.error();
  return all->empty() ? std::nullopt : std::optional(std::move(all->front()));
}

}  // namespace

Result<bool> has_history(Connection& db) {
  DUNLIN_ASSIGN(const std::int64_t version, db.query_integer("PRAGMA main.user_version"));
  return version > kLogFormat.oldest;
}

std::int64_t tag_key(std::string_view stream, std::string_view tag, std::string_view value) {
  return static_cast<std::int32_t>(
      xxh64(as_bytes(value), xxh64(as_bytes(tag), xxh64(as_bytes(stream)))));
}

ChunkRecord record_of(const ChunkRecord& like, const ChunkRows& rows,
                      std::span<const std::uint32_t> order, std::optional<UtcMicros> started) {
  ChunkRecord out{like, like.stream, like.tags, false, rows.encode(order)};
  out.definition = rows.shape.stream;
  out.boot = rows.shape.boot;
  out.readings = order.size();
  if (started) {
    out.times = {saturating_add(rows.times[order.front()], *started),
                 saturating_add(rows.times[order.back()], *started)};
  }
  const auto [first, last] =
      std::ranges::minmax(order, {}, [&rows](std::uint32_t row) { return rows.entries[row]; });
  out.entries = {loaded(rows.entries[first]), loaded(rows.entries[last])};
  return out;
}

Result<std::optional<ChunkRecord>> select_entries(const ChunkRecord& chunk,
                                                  const IntervalSet& wanted) {
  if (wanted.contains(chunk.entries)) return std::optional(chunk);
  DUNLIN_ASSIGN(const ChunkRows rows, ChunkRows::decode(chunk.body));
  std::vector<std::uint32_t> order;
  for (std::uint32_t row = 0; row < rows.times.size(); ++row) {
    if (wanted.contains(loaded(rows.entries[row]))) order.push_back(row);
  }
  if (order.empty()) return {std::nullopt};
  std::optional<UtcMicros> started;
  if (chunk.tags != SeriesKey::kUntimed) started = wrapping_sub(chunk.times.first, rows.times[0]);
  return std::optional(record_of(chunk, rows, order, started));
}

// The limit on the length of values is meant for a user's statement.
Result<bool> History::step(Statement& rows) const {
  const int limit = sqlite3_limit(db_->raw(), SQLITE_LIMIT_LENGTH, INT32_MAX);
  Result<bool> found = rows.step();
  sqlite3_limit(db_->raw(), SQLITE_LIMIT_LENGTH, limit);
  return found;
}

// ---- series ----

Result<std::optional<SeriesInfo>> History::series(std::int64_t id) const {
  return first_of(select<SeriesInfo>("SELECT record FROM history_series WHERE id = ?1", id));
}

Result<std::optional<SeriesInfo>> History::series(const SeriesKey& key) const {
  auto found = select<SeriesInfo>(
      "SELECT record FROM history_tags CROSS JOIN history_series ON id = series WHERE key = ?1",
      series_key(key));
  if (found.ok()) std::erase_if(*found, [&key](const SeriesInfo& each) { return each.key != key; });
  return first_of(std::move(found));
}

Result<std::vector<SeriesInfo>> History::series_of(const NodeId& node) const {
  return select<SeriesInfo>("SELECT record FROM history_series WHERE node = ?1", node.bytes);
}

Result<SeriesInfo> History::add_series(const SeriesKey& key) {
  SeriesInfo added{0, key};
  TagRows tags;
  DUNLIN_TRY(insert_series(*db_, added, tags));
  DUNLIN_TRY(insert_tags(*db_, std::move(tags)));
  return added;
}

Result<void> History::update(const SeriesInfo& series) {
  return run("UPDATE history_series SET dirty = ?2, content = ?3, record = ?4 WHERE id = ?1",
             series.id, !series.dirty.empty(), series.content, encode_record(series));
}

Result<void> History::remove(const SeriesInfo& series) {
  DUNLIN_ASSIGN(const std::vector<std::int64_t> keys, keys_of(series.key));
  for (const std::int64_t key : keys)
    DUNLIN_TRY(run("DELETE FROM history_tags WHERE key = ?1 AND series = ?2", key, series.id));
  return run("DELETE FROM history_series WHERE id = ?1", series.id);
}

Result<void> History::mark_dirty(std::int64_t id, TimeSpan times) {
  DUNLIN_ASSIGN(std::optional<SeriesInfo> found, series(id));
  if (!found || found->dirty.contains(times)) return {};
  found->dirty.extend(times);
  return update(*found);
}

// ---- chunks ----

Result<std::vector<ChunkInfo>> History::next(Page& page) const {
  TimeSpan ends{page.times.first, saturating_add(page.times.last, page.span_max)};
  if (page.span_max == kAllTimes.last) ends.last = kAllTimes.last;
  std::int64_t id = page.newest_first ? kAllTimes.last : 0;
  if (page.after) std::tie(page.newest_first ? ends.last : ends.first, id) = *page.after;
  auto found = select<ChunkInfo>(
      page.newest_first
          ? "SELECT record FROM history_index WHERE series = ?1 AND time_max BETWEEN ?2 AND ?3 AND"
            " (time_max < ?3 OR id < ?4) AND time_min <= ?5 ORDER BY time_max DESC, id DESC"
            " LIMIT ?6 + 0"
          : "SELECT record FROM history_index WHERE series = ?1 AND time_max BETWEEN ?2 AND ?3 AND"
            " (time_max > ?2 OR id > ?4) AND time_min <= ?5 ORDER BY time_max, id LIMIT ?6 + 0",
      page.series, ends.first, ends.last, id, page.times.last, page.limit);
  if (!found.ok() || found->empty()) return found;
  if (std::ranges::count(*found, page.series, &ChunkInfo::series) != std::ssize(*found))
    return {Errc::corrupt, "the index of the history is damaged"};
  page.after = {found->back().times.last, found->back().id};
  return found;
}

Result<std::vector<ChunkInfo>> History::chunks(const SeriesInfo& series, TimeSpan times) const {
  Page page{series.id, series.span_max, times};
  return next(page);
}

Result<ChunkRecord> History::record(const ChunkInfo& chunk) const {
  DUNLIN_ASSIGN(auto found, first_of(select<ChunkRecord>(
                                "SELECT record FROM history_chunks WHERE id = ?1", chunk.id)));
  if (!found || found->log != chunk.log || found->times != chunk.times ||
      found->entries != chunk.entries || found->readings != chunk.readings)
    return {Errc::corrupt, "chunk " + std::to_string(chunk.id) + " of the history is missing"};
  return *std::move(found);
}

Result<Bytes> History::derived(const ChunkInfo& chunk, Derived what) const {
  DUNLIN_ASSIGN(Statement row, db_->cached("SELECT body FROM history_derived WHERE id = ?1"));
  const std::int64_t id = derived_id(chunk, what);
  DUNLIN_ASSIGN(const bool found, step(row.with(id)));
  DUNLIN_ASSIGN(const ByteView bytes,
                verify_checksum(found ? row.blob(0) : ByteView(), loaded(id)));
  return Bytes(bytes.begin(), bytes.end());
}

Result<ChunkInfo> History::add(const ChunkRecord& chunk) {
  DUNLIN_TRY(mark_used(*db_, chunk.log, {&chunk.definition, 1}));
  DUNLIN_ASSIGN(std::optional<SeriesInfo> owner, series(chunk.key()));
  if (!owner) {
    DUNLIN_ASSIGN(owner, add_series(chunk.key()));
  }
  cover(*owner, chunk.times);
  owner->dirty.extend(chunk.times);
  DUNLIN_TRY(update(*owner));
  DUNLIN_ASSIGN(const std::int64_t page_bytes, db_->query_integer("PRAGMA page_size"));
  ChunkInfo info{chunk, 0, owner->id};
  DUNLIN_TRY(insert_chunk(*db_, encode_record(chunk), page_bytes, info));
  if (chunk.rollup) info.state = ChunkInfo::State::rollup;
  DUNLIN_TRY(update(info));
  return info;
}

Result<void> add_resolved(History& history, const std::deque<ResolvedSeries>& all) {
  Connection& db = history.db();
  DUNLIN_ASSIGN(const std::int64_t page_bytes, db.query_integer("PRAGMA page_size"));
  std::vector<std::pair<std::int64_t, const ResolvedSeries*>> sorted;
  sorted.reserve(all.size());
  for (const ResolvedSeries& each : all)
    sorted.emplace_back(each.series.id == 0 ? INT64_MAX : each.series.id, &each);
  std::ranges::stable_sort(sorted, {}, [](const auto& each) { return each.first; });
  // The new chunks take the pages of the replaced ones.
  for (const auto& [id, each] : sorted) {
    for (const ChunkInfo& chunk : each->replaced) DUNLIN_TRY(delete_chunk(db, chunk));
  }
  TagRows tags;
  std::set<std::pair<LogId, std::uint64_t>> definitions;
  for (const auto& [id, each] : sorted) {
    SeriesInfo series = each->series;
    for (const ResolvedSeries::Chunk& chunk : each->added) cover(series, chunk.info.times);
    DUNLIN_TRY(series.id == 0 ? insert_series(db, series, tags) : history.update(series));
    for (const ResolvedSeries::Chunk& chunk : each->added) {
      ChunkInfo info = chunk.info;
      info.series = series.id;
      if (definitions.emplace(info.log, info.definition).second)
        DUNLIN_TRY(mark_used(db, info.log, {&info.definition, 1}));
      DUNLIN_TRY(insert_chunk(db, chunk.record, page_bytes, info));
      DUNLIN_TRY(history.update(std::move(info), {}, chunk.hours));
    }
  }
  return insert_tags(db, std::move(tags));
}

Result<void> History::remove(const ChunkInfo& chunk) {
  DUNLIN_TRY(delete_chunk(*db_, chunk));
  return mark_dirty(chunk.series, chunk.times);
}

Result<void> History::update(const ChunkInfo& chunk) {
  return run("REPLACE INTO history_index VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7)", chunk.series,
             chunk.times.last, chunk.id, chunk.times.first, chunk.state, chunk.bytes,
             encode_record(chunk));
}

Result<void> History::update(ChunkInfo chunk, Bytes patch, Bytes hours) {
  for (const auto& [what, has, bytes] : {std::tuple(Derived::patch, &chunk.has_patch, &patch),
                                         std::tuple(Derived::hours, &chunk.has_hours, &hours)}) {
    const std::int64_t id = derived_id(chunk, what);
    if (std::exchange(*has, !bytes->empty()))
      DUNLIN_TRY(run("DELETE FROM history_derived WHERE id = ?1", id));
    if (bytes->empty()) continue;
    append_checksum(*bytes, loaded(id));
    DUNLIN_TRY(run("REPLACE INTO history_derived VALUES(?1, ?2)", id, *bytes));
  }
  return update(chunk);
}

Result<void> History::invalidate(std::int64_t id, TimeSpan times) {
  DUNLIN_ASSIGN(const std::optional<SeriesInfo> owner, series(id));
  if (!owner) return {};
  DUNLIN_ASSIGN(std::vector<ChunkInfo> found, chunks(*owner, times));
  TimeSpan dirty;
  for (ChunkInfo& chunk : found) {
    dirty.extend(chunk.times);
    if (std::exchange(chunk.stamp, kUnresolved) != kUnresolved) DUNLIN_TRY(update(chunk));
  }
  return dirty.empty() ? Result<void>() : mark_dirty(id, dirty);
}

// ---- entries ----

Result<Coverage> History::coverage(std::int64_t log) const {
  DUNLIN_ASSIGN(auto found, first_of(select<Coverage>(
                                "SELECT record FROM history_coverage WHERE log = ?1", log)));
  return std::move(found).value_or(Coverage());
}

Result<std::vector<EntryRange>> History::ranges(std::int64_t log, Interval entries) const {
  return select<EntryRange>(
      "SELECT record FROM history_ranges WHERE log = ?1 AND last >= ?2 AND first <= ?3 AND first >="
      " ifnull((SELECT max(first) FROM history_ranges WHERE log = ?1 AND first <= ?2), 0)"
      " ORDER BY first",
      log, entries.first, entries.last);
}

Result<EntryClocks> History::clocks(std::int64_t log, const EntryRange& range) const {
  DUNLIN_ASSIGN(auto found, first_of(select<EntryClocks>(
                                "SELECT clocks FROM history_ranges WHERE log = ?1 AND first = ?2",
                                log, range.entries.first)));
  return std::move(found).value_or(EntryClocks());
}

Result<void> History::add(std::int64_t log, const EntryRange& range, const EntryClocks& clocks) {
  const auto [first, last] = range.entries;
  DUNLIN_TRY(run("DELETE FROM history_ranges WHERE log = ?1 AND first BETWEEN ?2 AND ?3", log,
                 first, last));
  DUNLIN_TRY(run("INSERT INTO history_ranges VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)", log,
                 first, last, range.times.first, range.times.last, range.readings,
                 range.arrived.count(), encode_record(range), encode_record(clocks)));
  DUNLIN_ASSIGN(Coverage all, coverage(log));
  all.entries.insert(range.entries);
  all.times.extend(range.times);
  DUNLIN_TRY(run("REPLACE INTO history_coverage VALUES(?1, ?2)", log, encode_record(all)));
  const Interval around =
      *std::ranges::lower_bound(all.entries.intervals(), last, {}, &Interval::last);
  return run(
      "UPDATE segments SET compacted = 1 WHERE compacted = 0 AND log = ?1"
      " AND first BETWEEN ?2 AND ?3 AND last <= ?3",
      log, around.first, around.last);
}

Result<void> History::add_absent(std::int64_t log, EntryRange range) {
  DUNLIN_ASSIGN(const Coverage all, coverage(log));
  const IntervalSet absent = all.entries.complement(range.entries);
  for (const Interval& each : absent.intervals()) {
    range.entries = each;
    DUNLIN_TRY(add(log, range, {}));
  }
  return {};
}

Result<void> History::extend_times(std::int64_t log, Interval entries, TimeSpan times) {
  DUNLIN_ASSIGN(std::vector<EntryRange> found, ranges(log, entries));
  for (EntryRange& range : found) {
    range.times.extend(times);
    DUNLIN_ASSIGN(const EntryClocks same, clocks(log, range));
    DUNLIN_TRY(add(log, range, same));
  }
  return {};
}

Result<void> History::remove_readings(const SeriesInfo& series, const ChunkInfo& chunk,
                                      Interval entries) {
  IntervalSet others;
  others.insert(chunk.entries);
  others.erase(entries);
  const Result<ChunkRecord> whole = record(chunk);
  if (!whole.ok() && whole.error().code != Errc::corrupt) return whole.error();
  DUNLIN_TRY(remove(chunk));
  if (others.empty()) return {};
  if (!whole.ok() || whole->rollup) {
    return add(Gap{.series = series.key,
                   .times = chunk.times,
                   .reason = whole.ok() ? Gap::Reason::rolled_back : Gap::Reason::damaged,
                   .readings = chunk.readings,
                   .log = chunk.log,
                   .entries = {*others.first(), *others.last()}});
  }
  DUNLIN_ASSIGN(const std::optional<ChunkRecord> rest, select_entries(*whole, others));
  if (rest) DUNLIN_TRY(add(*rest));
  return {};
}

Result<void> History::remove_entries(std::int64_t log, const LogId& id, Interval entries) {
  DUNLIN_ASSIGN(Coverage all, coverage(log));
  if (!all.entries.intersects(entries)) return {};
  all.entries.erase(entries);
  DUNLIN_TRY(run("REPLACE INTO history_coverage VALUES(?1, ?2)", log, encode_record(all)));
  DUNLIN_TRY(run("UPDATE segments SET compacted = 0 WHERE log = ?1 AND last >= ?2 AND first <= ?3",
                 log, entries.first, entries.last));
  if (sqlite3_changes(db().raw()) > 0) DUNLIN_TRY(note_redefined(db()));  // for the head's index
  TimeSpan times;
  DUNLIN_ASSIGN(const std::vector<EntryRange> cut, ranges(log, entries));
  for (const EntryRange& range : cut) {
    times.extend(range.times);
    DUNLIN_ASSIGN(const EntryClocks same, clocks(log, range));
    DUNLIN_TRY(
        run("DELETE FROM history_ranges WHERE log = ?1 AND first = ?2", log, range.entries.first));
    for (const Interval rest : {Interval{range.entries.first, entries.first - 1},
                                Interval{entries.last + 1, range.entries.last}}) {
      if (rest.first > rest.last) continue;
      EntryRange part = range;
      part.entries = rest;
      part.readings = range.readings * rest.size() / range.entries.size();
      if (rest.first != range.entries.first) part.before = {};
      DUNLIN_TRY(add(log, part, same));
    }
  }
  DUNLIN_ASSIGN(const std::vector<Gap> known, gaps());
  for (const Gap& gap : known) {
    if (gap.log == id && entries.first <= gap.entries.first && gap.entries.last <= entries.last)
      DUNLIN_TRY(remove(gap));
  }
  DUNLIN_ASSIGN(const std::vector<SeriesInfo> of_node, series_of(id.node));
  for (const SeriesInfo& each : of_node) {
    DUNLIN_ASSIGN(const auto found, chunks(each, each.key.is_mixed() ? kAllTimes : times));
    for (const ChunkInfo& chunk : found) {
      if (chunk.log == id && chunk.entries.first <= entries.last &&
          entries.first <= chunk.entries.last)
        DUNLIN_TRY(remove_readings(each, chunk, entries));
    }
    DUNLIN_TRY(invalidate(each.id, times));
  }
  return {};
}

// ---- gaps ----

Result<std::vector<Gap>> History::gaps(const std::optional<std::string>& stream,
                                       TimeSpan times) const {
  if (!stream) {
    return select<Gap>(
        "SELECT record, id FROM history_gaps WHERE time_max >= ?1 AND time_min <= ?2", times.first,
        times.last);
  }
  return select<Gap>(
      "SELECT record, id FROM history_gaps WHERE stream = ?3 AND time_max >= ?1 AND time_min <= ?2",
      times.first, times.last, *stream);
}

// Returns the nearest gap of the same kind, unless joining them would name times that history has.
Result<std::optional<Gap>> History::gap_to_join(const Gap& gap) const {
  constexpr std::size_t kOfSeriesMax = 16;
  DUNLIN_ASSIGN(
      auto found,
      select<Gap>("SELECT record, id FROM history_gaps WHERE author = ?1 AND series = ?2",
                  series_key({gap.series.node, gap.series.stream, ""}), series_key(gap.series)));
  std::erase_if(found, [&gap](const Gap& each) {
    return each.log || each.series != gap.series || each.reason != gap.reason ||
           each.rolled_up != gap.rolled_up;
  });
  if (found.empty()) return {std::nullopt};
  const auto between = [&gap](const Gap& other) {
    return TimeSpan{saturating_add(std::min(gap.times.last, other.times.last), 1),
                    saturating_add(std::max(gap.times.first, other.times.first), -1)};
  };
  const Gap nearest = std::ranges::min(
      found, {}, [&](const Gap& each) { return between(each).last / 2 - between(each).first / 2; });
  if (between(nearest).empty() || found.size() >= kOfSeriesMax) return std::optional(nearest);
  if (between(nearest).contains(gap.at)) return {std::nullopt};  // one of them is of the future
  DUNLIN_ASSIGN(const std::optional<SeriesInfo> owner, series(gap.series));
  if (!owner) return std::optional(nearest);
  DUNLIN_ASSIGN(const std::vector<ChunkInfo> kept, chunks(*owner, between(nearest)));
  const bool apart =
      gap.rolled_up ? std::ranges::any_of(kept, &ChunkInfo::has_readings) : !kept.empty();
  return apart ? std::nullopt : std::optional(nearest);
}

Result<std::vector<Gap>> History::gaps_of_author(const NodeId& node) const {
  std::vector<Gap> all;
  DUNLIN_ASSIGN(Statement streams,
                db_->cached("SELECT name FROM streams WHERE node = ?1 UNION SELECT ''"));
  streams.with(node.bytes);
  const auto take = [&](Gap& gap) {
    if (gap.series.node == node) all.push_back(std::move(gap));
    return Result<void>();
  };
  DUNLIN_FOR_EACH_ROW(streams) {
    DUNLIN_TRY(for_each<Gap>(take, "SELECT record, id FROM history_gaps WHERE author = ?1",
                             series_key({node, std::string(streams.text(0)), ""})));
  }
  return all;
}

Result<void> History::add(Gap gap) {
  constexpr std::int64_t kOfStreamMax = 2000;  // for one node; further gaps name no tags
  if (gap.series.tags == SeriesKey::kUntimed) gap.times = {kAllTimes.first, kAllTimes.first};
  const std::int64_t author = series_key({gap.series.node, gap.series.stream, ""});
  DUNLIN_ASSIGN(std::optional<Gap> known, gap.log ? std::optional<Gap>() : gap_to_join(gap));
  if (!gap.log && !known) {
    DUNLIN_ASSIGN(Statement count,
                  db_->cached("SELECT count(*) FROM history_gaps WHERE author = ?1"));
    DUNLIN_TRY(count.with(author).step());
    if (count.integer(0) >= kOfStreamMax) gap.series.tags.clear();
    DUNLIN_ASSIGN(known, gap_to_join(gap));
  }
  if (known) {
    gap.times.extend(known->times);
    gap.readings += known->readings;
    gap.at = std::max(gap.at, known->at);
    DUNLIN_TRY(remove(*known));
  }
  return run("INSERT INTO history_gaps VALUES(NULL, ?1, ?2, ?3, ?4, ?5, ?6, ?7)", gap.series.stream,
             author, series_key(gap.series), gap.times.first, gap.times.last, gap.reason,
             encode_record(gap));
}

Result<void> History::remove(const Gap& gap) {
  return run("DELETE FROM history_gaps WHERE id = ?1", gap.id);
}

}  // namespace dunlin::storage
