// Brings dirty series into the form that is fast to read.
#include <numeric>

#include "common/storage/meta.h"
#include "gateway/history/derived.h"
#include "gateway/history/merges.h"

namespace dunlin::gateway::history {

namespace {

using series::SegmentRows;
using series::StoredSeries;
using State = ChunkInfo::State;

// Readers resolve mixed series themselves, so only purges concern their chunks.
storage::Stamp stamp_for(const StoredSeries& series) {
  if (!series.mixed) return series.stamp();
  return 2 * static_cast<storage::Stamp>(std::ranges::count(series.shape->stream->corrections, true,
                                                            &series::Correction::purged));
}

// ---- merging ----

Result<void> merge(Job& job, const SeriesInfo& series, const Merge& chunks) {
  std::map<ChunkShape, std::pair<ChunkRecord, ChunkRows>> by_shape;
  for (const ChunkInfo* const chunk : chunks) {
    DUNLIN_ASSIGN(const std::optional<ChunkRecord> record, job.read(series, *chunk));
    if (!record) continue;
    DUNLIN_ASSIGN(const ChunkReader reader, ChunkReader::open(record->body));
    ChunkRows& rows =
        by_shape.try_emplace(reader.shape(), *record, reader.shape()).first->second.second;
    DUNLIN_TRY(rows.add_chunk(reader));
    job.remove(*chunk);
  }
  for (const auto& [shape, each] : by_shape) {
    const auto& [first, rows] = each;
    std::vector<std::uint32_t> order(rows.times.size());
    std::iota(order.begin(), order.end(), 0U);
    sort_rows(rows, order);
    add_chunks(job, first, rows, order, started_of(first, rows));
  }
  return job.commit_if_large();
}

Result<void> merge_series(Job& job, const SeriesInfo& series, bool eagerly) {
  if (!job.options.merges || series.key.tags == storage::SeriesKey::kUntimed) return {};
  DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, chunks_around(job, series, series.dirty));
  for (const Merge& each : due_merges(job, series, chunks, eagerly))
    DUNLIN_TRY(merge(job, series, each));
  if (std::ranges::all_of(chunks, &ChunkInfo::has_readings)) return {};
  return merge_rollups(job, series, chunks);
}

// ---- resolving ----

// Splits a chunk by the states and the shown tags of its readings, and stores their changed cells.
Result<void> store_resolved(Job& job, const series::Chunk& chunk, const ChunkRecord& record,
                            const SegmentRows& resolved, const series::Resolver::States& states) {
  const SegmentRows::Columns& columns = resolved.chunk();
  DUNLIN_ASSIGN(const ChunkRows written, ChunkRows::decode(record.body));
  ChunkRows shown({written.shape.stream, written.shape.boot, columns.fields.size()});
  std::tie(shown.times, shown.entries, shown.ranks) =
      std::tie(written.times, written.entries, written.ranks);
  for (std::size_t i = 0; i < columns.fields.size(); ++i)
    shown.add_cells(i, columns.fields[i].cells(), columns.rows);
  const std::vector<std::uint64_t> hashes = columns.series_hashes({}, false);
  std::map<std::pair<State, std::uint64_t>, std::vector<std::uint32_t>> groups;
  for (std::uint32_t row = 0; row < states.size(); ++row) {
    const bool plain = chunk.series.mixed && states[row] != State::purged;
    groups[{plain ? State::visible : states[row],
            !plain && states[row] == State::visible ? hashes[row] : 0}]
        .push_back(row);
  }
  if (groups.size() > 1) job.remove(chunk.info);
  for (const auto& [kind, order] : groups) {
    series::Chunk part = chunk;
    std::optional<ChunkRecord> split;
    if (groups.size() > 1) {
      split = storage::record_of(record, written, order, started_of(record, written));
      part.info = {*split};
    }
    part.info.stamp = chunk.series.mixed ? stamp_for(chunk.series) : series::stamp_of(part);
    part.info.state = kind.first;
    part.info.shown_tags.clear();
    Bytes patch, hours;
    if (kind.first == State::visible && !chunk.series.mixed) {
      const std::string tags = tags_json(columns.tags(order.front()));
      if (tags != record.tags) part.info.shown_tags = tags;
      Bytes changed = shown.encode(order);
      DUNLIN_ASSIGN(patch, make_patch(split ? split->body : record.body, changed));
      SegmentRows rows;
      DUNLIN_TRY(rows.decode_chunk(std::move(changed), *chunk.log, kValues, true));
      hours = describe(rows, part.info);
    }
    const auto store = [split, known = part.info, patch, hours](History& to) -> Result<void> {
      ChunkInfo info = known;
      if (split) {
        DUNLIN_ASSIGN(const ChunkInfo added, to.add(*split));
        std::tie(info.id, info.series, info.bytes) = std::tie(added.id, added.series, added.bytes);
      }
      return to.update(info, patch, hours);
    };
    job.write(store, (split ? split->body.size() : 0) + patch.size() + hours.size());
  }
  return {};
}

// Returns whether the chunk may now merge with other ones than before.
Result<bool> resolve_chunk(Job& job, const SeriesInfo& series, const series::Chunk& chunk,
                           SegmentRows& rows) {
  DUNLIN_ASSIGN(const std::optional<ChunkRecord> record, job.read(series, chunk.info));
  if (!record) return false;
  const std::uint64_t failures = job.resolver().corrector().failures();
  DUNLIN_ASSIGN(auto states, job.resolver().resolve(chunk, *record, kValues, rows));
  if (job.resolver().corrector().failures() > failures) {
    // Readers resolve this chunk themselves, and so get the warning.
    ChunkInfo open = chunk.info;
    open.stamp = storage::kUnresolved;
    open.state = State::visible;
    open.shown_tags.clear();
    job.write([open](History& to) { return to.update(open, {}, {}); });
    return false;
  }
  // A rename of a tag's key changes no cell, and so leaves no states.
  if (states.empty() && chunk.shape->stream->joins && series::stamp_of(chunk) != 0 &&
      !chunk.series.mixed)
    states.assign(rows.chunk().rows, State::visible);
  if (!states.empty()) {
    DUNLIN_TRY(store_resolved(job, chunk, *record, rows, states));
    return true;
  }
  ChunkInfo info = chunk.info;
  info.stamp = chunk.series.mixed ? stamp_for(chunk.series) : series::stamp_of(chunk);
  info.state = State::visible;
  info.shown_tags.clear();
  const Bytes hours = chunk.series.mixed ? Bytes() : describe(rows, info);
  job.write([info, hours](History& to) { return to.update(info, {}, hours); }, hours.size());
  return chunk.info.state != State::visible || !chunk.info.shown_tags.empty();
}

Result<bool> resolve_series(Job& job, const SeriesInfo& series) {
  DUNLIN_ASSIGN(const std::optional<StoredSeries> stored, job.open(series));
  if (!stored || (stored->mixed && stamp_for(*stored) == 0)) return false;
  History::Page page{series.id, series.span_max,
                     series.stamp == stamp_for(*stored) ? series.dirty : kAllTimes, false, 256};
  bool changed = false;
  SegmentRows rows;
  for (bool more = true; more;) {
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, job.history.next(page));
    more = std::ssize(chunks) == page.limit;
    for (const ChunkInfo& info : chunks) {
      const std::optional<series::Chunk> chunk = job.resolver().chunk(*stored, info);
      if (!chunk || chunk->resolved || (stored->mixed && info.stamp == stamp_for(*stored)))
        continue;
      if (chunk->has_readings()) {
        DUNLIN_ASSIGN(const bool moved, resolve_chunk(job, series, *chunk, rows));
        changed = changed || moved;
      } else {
        DUNLIN_TRY(resolve_rollups(job, series, *chunk));
      }
      DUNLIN_TRY(job.commit_if_large());
    }
  }
  return changed;
}

// The writes that a purged point has replaced would show again without it, so all go at once.
Result<void> delete_purged(Job& job, const SeriesInfo& series) {
  const auto purged_in = [&job](const SeriesInfo& each) {
    return job.history.select<ChunkInfo>(
        "SELECT record FROM history_index WHERE series = ?1 AND state = ?2", each.id,
        State::purged);
  };
  const Catalog::Shape* const shape = job.catalog.find(series.key.node, series.key.stream).second;
  if (shape == nullptr ||
      std::ranges::none_of(shape->stream->corrections, &series::Correction::purged))
    return {};
  DUNLIN_ASSIGN(const std::vector<ChunkInfo> own, purged_in(series));
  if (own.empty()) return {};
  DUNLIN_ASSIGN(const std::vector<SeriesInfo> related, job.related(series.key));
  for (const SeriesInfo& each : related) {
    if (each.id != series.id && !each.dirty.empty()) DUNLIN_TRY(resolve_series(job, each));
  }
  if (related.size() > 1) DUNLIN_TRY(job.commit());
  for (const SeriesInfo& each : related) {
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, purged_in(each));
    for (const ChunkInfo& chunk : chunks) {
      job.remove(chunk);
      job.removed[each.key.node].extend(chunk.times);
    }
  }
  return related.size() > 1 ? job.commit() : job.commit_if_large();
}

// ---- the newest values ----

// Adds the newest values of the chunks of some times. Returns false if only rollups have one, or
// if a chunk is unresolved.
Result<bool> search_newest(Job& job, const StoredSeries& series, TimeSpan times,
                           NewestValues& out) {
  SegmentRows rows;
  for (History::Page page{series.id, series.span_max, times, true, 256};;) {
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, job.history.next(page));
    for (const ChunkInfo& info : chunks) {
      const std::optional<series::Chunk> chunk = job.resolver().chunk(series, info);
      if (!chunk || (info.state != State::visible && info.has_readings())) continue;
      if (info.has_readings() && info.stamp == storage::kUnresolved) return false;
      bool newer = false;
      for (std::size_t i = 0; i < chunk->shape->fields.size() && !newer; ++i)
        newer = may_be_newer(*chunk, i, out);
      if (!newer) continue;
      if (!info.has_readings() || !job.resolver().read(*chunk, kValues, rows).ok()) return false;
      add_newest(*chunk, rows, out);
    }
    if (std::ssize(chunks) < page.limit) return true;
  }
}

// Values outside of the dirty times still hold. So a search of all chunks is rare.
Result<Bytes> find_newest(Job& job, const SeriesInfo& series, const StoredSeries& stored) {
  std::optional<NewestValues> before = stored_newest(job, series, stored.stamp());
  bool complete = before.has_value();
  NewestValues values;
  std::vector<std::string_view> doubtful;
  for (auto& [name, value] : std::move(before).value_or(NewestValues())) {
    if (series.dirty.contains(value.point.time)) {
      doubtful.push_back(name);
    } else {
      values[name] = std::move(value);
    }
  }
  if (complete) {
    DUNLIN_ASSIGN(complete, search_newest(job, stored, series.dirty, values));
  }
  for (const std::string_view name : doubtful)
    complete = complete && values.contains(name) && values[name].point.time >= series.dirty.first;
  if (!complete) {
    values.clear();
    DUNLIN_ASSIGN(complete, search_newest(job, stored, kAllTimes, values));
  }
  return complete ? encode_newest(std::move(values)) : Bytes();
}

Result<void> finish_series(Job& job, SeriesInfo series) {
  DUNLIN_ASSIGN(storage::Statement select,
                job.db.cached("SELECT state, time_max FROM history_index WHERE series = ?1"
                              " ORDER BY time_max DESC"));
  bool has_chunks = false;
  series.content = SeriesInfo::Content::nothing;
  select.with(series.id);
  DUNLIN_FOR_EACH_ROW(select) {
    if (!std::exchange(has_chunks, true)) series.time_max = select.integer(1);
    const auto state = static_cast<State>(select.integer(0));
    if (state == State::rollup) series.content = SeriesInfo::Content::rollups;
    if (state != State::visible && state != State::late) continue;
    series.content = SeriesInfo::Content::readings;
    break;
  }
  select.reset();
  DUNLIN_ASSIGN(const std::optional<StoredSeries> stored, job.open(series));
  DUNLIN_ASSIGN(series.newest,
                stored && !stored->mixed ? find_newest(job, series, *stored) : Bytes());
  series.stamp = stored ? stamp_for(*stored) : storage::kUnresolved;
  series.dirty = {};
  job.write([series, has_chunks](History& to) {
    return has_chunks ? to.update(series) : to.remove(series);
  });
  return job.commit_if_large();
}

// Runs a step for some series, and commits. A series whose corrections cannot be applied stays
// dirty, so that its readers fail and say why.
Result<void> run_for(Job& job, const std::set<std::int64_t>& ids, std::set<std::int64_t>& failed,
                     const std::function<Result<void>(const SeriesInfo&)>& step) {
  for (const std::int64_t id : ids) {
    DUNLIN_ASSIGN(const std::optional<SeriesInfo> series, job.history.series(id));
    const Result<void> done = series && !failed.contains(id) ? step(*series) : Result<void>();
    if (!done.ok() && done.error().code != Errc::invalid_argument) return done;
    if (!done.ok()) failed.insert(id);
  }
  return job.commit();
}

}  // namespace

Result<void> find_outdated(Job& job) {
  for (std::int64_t after = 0;;) {
    DUNLIN_ASSIGN(auto some,
                  job.history.select<SeriesInfo>(
                      "SELECT record FROM history_series WHERE id > ?1 LIMIT 1000", after));
    if (some.empty()) return job.commit();
    after = some.back().id;
    for (SeriesInfo& series : some) {
      const auto stored = job.open(series);
      if (!stored.ok() || !*stored || stamp_for(**stored) == series.stamp) continue;
      series.dirty = kAllTimes;
      job.write([series](History& to) { return to.update(series); });
    }
    DUNLIN_TRY(job.commit_if_large());
  }
}

Result<bool> renew_cached_hours(Job& job) {
  static constexpr char kKey[] = "hours_renewed";
  constexpr std::int64_t kSeriesMax = 500, kChunksMax = 2000, kAll = INT64_MAX;
  DUNLIN_ASSIGN(const std::uint64_t stored, storage::read_meta_number(job.db, kKey));
  auto done = static_cast<std::int64_t>(stored);
  if (done == kAll) return false;
  DUNLIN_ASSIGN(const std::vector<SeriesInfo> some,
                job.history.select<SeriesInfo>(
                    "SELECT record FROM history_series WHERE id > ?1 ORDER BY id LIMIT ?2", done,
                    kSeriesMax));
  if (some.empty()) done = kAll;
  std::int64_t chunks_seen = 0;
  for (const SeriesInfo& series : some) {
    if (chunks_seen > kChunksMax) break;
    // The scrub deals with a damaged index.
    const auto chunks = job.history.chunks(series).value_or(std::vector<ChunkInfo>());
    TimeSpan cached;
    for (const ChunkInfo& chunk : chunks) {
      if (chunk.has_hours && chunk.has_readings()) cached.extend(chunk.times);
    }
    if (!cached.empty())
      job.write([id = series.id, cached](History& to) { return to.invalidate(id, cached); });
    chunks_seen += std::ssize(chunks);
    done = series.id;
  }
  job.write(
      [done](History& to) { return storage::write_meta(to.db(), kKey, std::to_string(done)); });
  DUNLIN_TRY(settle(job));
  return done != kAll;
}

Result<void> settle(Job& job, const std::set<NodeId>& quiet) {
  DUNLIN_TRY(job.commit());
  for (std::int64_t after = 0;;) {
    std::set<std::int64_t> ids, changed, failed;
    DUNLIN_ASSIGN(storage::Statement select,
                  job.db.cached("SELECT id FROM history_series INDEXED BY history_series_dirty"
                                " WHERE dirty AND id > ?1 ORDER BY id LIMIT 2000"));
    select.with(after);
    DUNLIN_FOR_EACH_ROW(select) {
      ids.insert(after = select.integer(0));
    }
    if (ids.empty()) return {};
    const auto merge_one = [&](const SeriesInfo& series) {
      return merge_series(job, series, quiet.contains(series.key.node));
    };
    const auto resolve_one = [&](const SeriesInfo& series) -> Result<void> {
      DUNLIN_ASSIGN(const bool moved, resolve_series(job, series));
      if (moved) changed.insert(series.id);
      return {};
    };
    for (const std::set<std::int64_t>* const some : {&ids, &changed}) {
      DUNLIN_TRY(run_for(job, *some, failed, merge_one));
      DUNLIN_TRY(run_for(job, *some, failed, resolve_one));
    }
    if (std::ranges::any_of(job.catalog.corrections(), &series::Correction::purged))
      DUNLIN_TRY(run_for(job, ids, failed, std::bind_front(delete_purged, std::ref(job))));
    DUNLIN_TRY(run_for(job, ids, failed, std::bind_front(finish_series, std::ref(job))));
  }
}

}  // namespace dunlin::gateway::history
