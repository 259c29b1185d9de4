#include "common/series/corrections/resolver.h"

#include "common/base/time/wall_clock.h"
#include "common/core/codec/cbor.h"
#include "common/series/rollups/rolled_points.h"
#include "common/series/rollups/rollup_codec.h"
#include "common/series/scan/scan_cache.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

using ChunkState = storage::ChunkInfo::State;

Result<bool> has_stream(ByteView streams, std::span<const std::uint64_t> definitions) {
  if (definitions.empty()) return true;
  CborReader reader(streams);
  const Result<std::uint64_t> count = reader.array();
  for (std::uint64_t i = 0; count.ok() && i < *count; ++i) {
    const Result<std::uint64_t> id = reader.uint();
    if (!id.ok()) break;
    if (std::ranges::binary_search(definitions, *id)) return true;
  }
  if (count.ok() && reader.at_end()) return false;
  return Error{Errc::corrupt, "cannot read the list of streams of a segment"};
}

Resolver::Resolver(Snapshot& snapshot, const WantedFields& wanted, bool head)
    : snapshot_(snapshot),
      catalog_(*snapshot.catalog),
      history_(*snapshot.db),
      corrector_(*snapshot.db, catalog_),
      all_(PointReplay::everything(wanted)),
      head_(head) {
  corrector_.warn_in(snapshot.read_set);
}

bool Resolver::serves(const WantedFields& wanted) const {
  return snapshot_.catalog == &catalog_ && wanted.stream == all_.stream &&
         wanted.table == all_.table;
}

// ---- series and chunks ----

Result<StoredSeries> Resolver::series(const storage::SeriesInfo& info, const Catalog::Log& log,
                                      const Catalog::Shape& shape) {
  StoredSeries out{&log,
                   &shape,
                   info.id,
                   info.span_max,
                   info.time_max,
                   info.key.is_mixed(),
                   info.key.tags == storage::SeriesKey::kUntimed};
  if (!out.mixed && !shape.stream->corrections.empty()) {
    DUNLIN_ASSIGN(out.corrections, corrector_.series(log, shape, info.key.tags));
  }
  return out;
}

std::optional<Chunk> Resolver::chunk(const StoredSeries& series, storage::ChunkInfo info) const {
  const Catalog::Log* const log =
      series.log->log == info.log ? series.log : catalog_.find(info.log);
  if (log == nullptr) return std::nullopt;
  const auto shape = log->definitions->find(info.definition);
  if (shape == log->definitions->end() || shape->second->written != series.shape->written)
    return std::nullopt;
  Chunk out{std::move(info), series, log, shape->second};
  out.resolved = !series.mixed && out.info.stamp == stamp_of(out);
  return out;
}

void Resolver::note_gap(const Chunk& chunk, storage::Gap::Reason reason) {
  snapshot_.read_set.add_gap({.times = chunk.times(), .reason = reason}, chunk.shape->stream->name,
                             chunk.log->name);
}

Resolver::Device& Resolver::device_of(const Catalog::Log& log) {
  const auto [device, fresh] = devices_.try_emplace(log.node);
  if (fresh) {
    for (const Catalog::Log* const each : catalog_.logs_of_device(log.node)) {
      if (each->node == log.node && !holds_tables(each->log.track))
        device->second.logs.push_back(each);
    }
  }
  return device->second;
}

Result<std::vector<std::uint64_t>> Resolver::outcomes_of(const Catalog::Log& log,
                                                         const Catalog::Shape& shape,
                                                         std::string_view tags) {
  std::vector<std::uint64_t> hashes;
  DUNLIN_ASSIGN(const auto known, corrector_.series(log, shape, tags));
  for (const Tags& each : known->outcomes) hashes.push_back(series_hash(shape.stream->name, each));
  return hashes;
}

Result<void> Resolver::list_joined(Device& device, const Catalog::Stream& stream) {
  std::multimap<std::uint64_t, StoredSeries> found;
  std::set<std::pair<NodeId, std::string_view>> seen;
  for (const Catalog::Log* const log : device.logs) {
    for (const auto& definition : *log->definitions) {
      const Catalog::Shape& shape = *definition.second;
      if (shape.stream != &stream || !seen.emplace(log->log.node, shape.written).second) continue;
      DUNLIN_ASSIGN(const auto all, history_.select<storage::SeriesInfo>(
                                        "SELECT record FROM history_series WHERE node = ?1"
                                        " AND stream = ?2 AND NOT mixed",
                                        log->log.node.bytes, shape.written));
      for (const storage::SeriesInfo& info : all) {
        DUNLIN_ASSIGN(const StoredSeries stored, series(info, *log, shape));
        for (const Tags& outcome : stored.corrections->outcomes)
          found.emplace(series_hash(stream.name, outcome), stored);
      }
    }
  }
  device.joined[&stream] = std::move(found);
  return {};
}

Result<std::vector<StoredSeries>> Resolver::related(const Catalog::Log& log,
                                                    const Catalog::Shape& shape,
                                                    const std::string& tags) {
  std::vector<StoredSeries> found;
  Device& device = device_of(log);
  if (!shape.stream->joins) {
    for (const Catalog::Log* last = nullptr; const Catalog::Log* const each : device.logs) {
      if (last != nullptr && last->log.node == each->log.node) continue;
      last = each;
      DUNLIN_ASSIGN(const auto info, history_.series({each->log.node, shape.written, tags}));
      if (!info) continue;
      DUNLIN_ASSIGN(found.emplace_back(), series(*info, *each, shape));
    }
    return found;
  }
  if (!device.joined.contains(shape.stream)) DUNLIN_TRY(list_joined(device, *shape.stream));
  DUNLIN_ASSIGN(const std::vector<std::uint64_t> outcomes, outcomes_of(log, shape, tags));
  for (const std::uint64_t outcome : outcomes) {
    for (auto [at, end] = device.joined[shape.stream].equal_range(outcome); at != end; ++at) {
      if (std::ranges::count(found, at->second.id, &StoredSeries::id) == 0)
        found.push_back(at->second);
    }
  }
  return found;
}

// ---- where duplicates may be ----

bool Resolver::Mixed::is_part_of(const Mixed* other) const {
  if (other == nullptr || other->key() < JoinedHead::kIdBase)
    return other != nullptr && key() == other->key();
  const HeadSegment& joined = other->segment;
  return !chunk && segment.log == joined.log && segment.entries.first >= joined.entries.first &&
         segment.entries.last <= joined.entries.last;
}

std::vector<std::uint64_t> Resolver::definitions_with_points(const Catalog::Log& log) const {
  std::vector<std::uint64_t> points;
  const auto& streams = all_.table ? catalog_.tables() : catalog_.streams();
  if (!all_.stream) {
    for (const auto& [id, shape] : *log.definitions) points.push_back(id);
  } else if (const auto stream = streams.find(*all_.stream); stream != streams.end()) {
    points = Catalog::definitions_of(stream->second, log);
  }
  std::erase_if(points,
                [&log](std::uint64_t id) { return !log.definitions->at(id)->has_points(); });
  return points;
}

// On a gateway, this reads only the index, and so lists the segments of all streams.
Result<void> Resolver::list_segments(const Catalog::Log& log, Device& out) {
  if (definitions_with_points(log).empty()) return {};
  const JoinedHead* const joined = snapshot_.cache ? &snapshot_.cache->joined : nullptr;
  if (joined != nullptr && joined->log == log.id && joined->columns != nullptr) {
    for (const JoinedHead::Segment& each : joined->segments)
      out.mixed.push_back({each.times, {&log, each.id, each.entries}});
    return {};
  }
  const auto anchored = [&log](const std::string& extreme) {
    const std::string column = "time_" + extreme;
    if (log.boots->by_number.empty()) return column;
    return extreme + "(" + column + ", ifnull((SELECT " + extreme + "(a." + column +
           ") FROM anchored_spans a WHERE a.segment = s.id), " + column + "))";
  };
  DUNLIN_ASSIGN(
      storage::Statement select,
      snapshot_.db->cached("SELECT id, first, last, " + anchored("min") + ", " + anchored("max") +
                           " FROM segments s INDEXED BY " +
                           (catalog_.has_history() ? "segments_head" : "segments_by_log") +
                           " WHERE compacted = 0 AND log = ?1 AND first <= ?2"));
  select.with(log.id, log.last);
  DUNLIN_FOR_EACH_ROW(select) {
    const Interval entries{storage::loaded(select.integer(1)), storage::loaded(select.integer(2))};
    out.mixed.push_back(
        {{select.integer(3), select.integer(4)}, {&log, select.integer(0), entries}});
  }
  return {};
}

// Returns whether a segment or chunk overlaps `times`, and has points of the queried stream.
Result<bool> Resolver::overlaps(const Mixed& source, TimeSpan times) {
  if (!source.times.overlaps(times)) return false;
  if (!source.chunk && !source.has_points) {
    DUNLIN_ASSIGN(storage::Statement select,
                  snapshot_.db->cached("SELECT streams FROM segments WHERE id = ?1"));
    DUNLIN_TRY(select.with(source.segment.id).step());
    DUNLIN_ASSIGN(source.has_points,
                  has_stream(select.blob(0), definitions_with_points(*source.segment.log)));
  }
  return source.has_points.value_or(true);
}

// Applies overlaps() to each segment and chunk of a device, except those of `own`.
Result<bool> Resolver::overlaps(const Device& device, TimeSpan times, const Mixed* own) {
  for (const Mixed& each : device.mixed) {
    if (each.is_part_of(own)) continue;
    DUNLIN_ASSIGN(const bool found, overlaps(each, times));
    if (found) return true;
  }
  return false;
}

Result<const Resolver::Device*> Resolver::listed_device(const Catalog::Log& log) {
  Device& device = device_of(log);
  if (std::exchange(device.listed, true)) return &device;
  const ScanCache* const cache = snapshot_.cache.get();
  if (cache != nullptr && !cache->has_head && !cache->has_mixed_series) return &device;
  for (const Catalog::Log* const each : device.logs) DUNLIN_TRY(list_segments(*each, device));
  if (!catalog_.has_history()) return &device;
  std::vector<storage::SeriesInfo> mixed;
  if (cache == nullptr || cache->has_mixed_series) {
    DUNLIN_ASSIGN(mixed, history_.select<storage::SeriesInfo>(
                             "SELECT record FROM history_series WHERE mixed"));
  }
  for (const storage::SeriesInfo& info : mixed) {
    const auto [author, shape] = catalog_.find(info.key.node, info.key.stream);
    if (shape == nullptr || author->node != log.node || !all_.includes(*shape)) continue;
    DUNLIN_ASSIGN(const StoredSeries stored, series(info, *author, *shape));
    DUNLIN_ASSIGN(std::vector<storage::ChunkInfo> chunks, history_.chunks(info));
    for (storage::ChunkInfo& each : chunks) {
      const std::optional<Chunk> found = chunk(stored, std::move(each));
      if (found && found->shape->has_points())
        device.mixed.push_back({found->times(), {found->log}, std::make_shared<Chunk>(*found)});
    }
  }
  for (std::size_t i = 0; i < device.logs.size() && !device.mixed.empty(); ++i) {
    DUNLIN_ASSIGN(const storage::Coverage coverage, history_.coverage(device.logs[i]->id));
    device.compacted.extend(coverage.times);
  }
  return &device;
}

Result<void> Resolver::decode_neighbour(const Chunk& chunk, const WantedFields& wanted,
                                        SegmentRows& out) {
  Result<storage::ChunkRecord> record = history_.record(chunk.info);
  const Result<void> decoded =
      record.ok() ? out.decode_chunk(std::move(record->body), *chunk.log, wanted) : record.error();
  if (decoded.ok() || decoded.error().code != Errc::corrupt) return decoded;
  note_gap(chunk, storage::Gap::Reason::damaged);
  out.clear();
  return {};
}

Result<void> Resolver::decode(const Mixed& source, const WantedFields& wanted, SegmentRows& out) {
  if (source.chunk) return decode_neighbour(*source.chunk, wanted, out);
  auto [log, id, entries, body] = source.segment;
  if (id >= JoinedHead::kIdBase) {
    out.select(snapshot_.cache->joined.columns, *log, entries, wanted);
    return {};
  }
  ScanCache* const cache = wanted.stream ? snapshot_.cache.get() : nullptr;
  if (cache == nullptr || cache->find(id) == nullptr) {
    storage::Statement select;
    if (body.empty()) {
      DUNLIN_ASSIGN(select, snapshot_.db->cached("SELECT body FROM segments WHERE id = ?1"));
      DUNLIN_ASSIGN(const bool found, select.with(id).step());
      if (!found) return {Errc::corrupt, "segment " + std::to_string(id) + " has no body"};
      body = select.blob(0);
    }
    if (cache == nullptr || !cache->wants(id))
      return out.decode(body, *log, entries.first, entries.last, wanted);
    Result<SegmentColumns> whole = SegmentColumns::decode(body, log->log, entries);
    // The damage may not concern the wanted fields.
    if (!whole.ok()) return out.decode(body, *log, entries.first, entries.last, wanted);
    cache->add(id, std::make_shared<const SegmentColumns>(*std::move(whole)));
  }
  out.select(cache->find(id), *log, entries, wanted);
  return {};
}

Result<std::shared_ptr<const Resolver::Digest>> Resolver::digest_of(const Mixed& source) {
  constexpr std::size_t kDigestBytesMax = 4 << 20;
  // The id of a joined head does not say which of its entries a scan has chosen.
  const auto known = digests_.find(source.key());
  if (known != digests_.end() && source.key() < JoinedHead::kIdBase) return known->second;
  const Catalog::Log& log = *source.segment.log;
  SegmentRows rows;
  DUNLIN_TRY(decode(source,
                    {.stream = all_.stream, .columns = {false}, .tags = true, .table = all_.table},
                    rows));
  struct Written {
    const SegmentRows::Columns* columns;
    std::size_t row;
    TimeSpan times = {};
  };
  Digest digest;
  std::unordered_map<std::uint64_t, Written> written;
  std::map<const SegmentRows::Columns*, std::vector<std::uint64_t>> hashes;
  for (const SegmentRows::Part& part : rows.parts()) {
    const SegmentRows::Columns& columns = *part.columns;
    if (!columns.shape->has_points()) continue;
    std::vector<std::uint64_t>& of_rows = hashes[&columns];
    const Catalog::Stream& stream = *columns.shape->stream;
    if (of_rows.empty())
      of_rows = columns.series_hashes(stream.joins ? columns.shape->written : stream.name, true);
    for (std::size_t row = part.begin; row < part.end; ++row) {
      const std::optional<UtcMicros> time = part.time(row);
      if (!time || !columns.is_point(row)) continue;
      TimeSpan& times =
          written.try_emplace(of_rows[row], Written{&columns, row}).first->second.times;
      digest.repeats = digest.repeats || times.contains(*time);
      times.extend({*time, *time});
    }
  }
  const TimeSpan compacted = device_of(log).compacted;
  for (const auto& [hash, each] : written) {
    const Catalog::Shape& shape = *each.columns->shape;
    const bool is_old = compacted.overlaps(each.times);
    const std::string tags =
        is_old || shape.stream->joins ? tags_json(each.columns->tags(each.row, true)) : "";
    if (is_old) digest.old.emplace_back(&shape, tags, each.times);
    digest_bytes_ += sizeof(Extent) + (is_old ? 64 + tags.size() : 0);
    if (!shape.stream->joins) {
      digest.extents.push_back({hash, each.times});
      continue;
    }
    DUNLIN_ASSIGN(const std::vector<std::uint64_t> outcomes, outcomes_of(log, shape, tags));
    for (const std::uint64_t outcome : outcomes) digest.extents.push_back({outcome, each.times});
  }
  std::ranges::sort(digest.extents, {}, &Extent::series);
  digest.repeats =
      digest.repeats ||
      std::ranges::adjacent_find(digest.extents, {}, &Extent::series) != digest.extents.end();
  if ((digest_bytes_ += 150) > kDigestBytesMax) {
    digests_.clear();
    digest_bytes_ = 0;
  }
  return digests_[source.key()] = std::make_shared<const Digest>(std::move(digest));
}

// Adds the mixed sources that overlap some extents, roughly the latest first.
Result<void> Resolver::add_mixed(const Device& device, std::span<const Extent> extents,
                                 const Mixed* own, Neighbours& out) {
  TimeSpan times;
  for (const Extent& each : extents) times.extend(each.times);
  for (auto other = device.mixed.rbegin(); other != device.mixed.rend(); ++other) {
    if (other->is_part_of(own)) continue;
    DUNLIN_ASSIGN(const bool near, overlaps(*other, times));
    if (!near) continue;
    DUNLIN_ASSIGN(const auto theirs, digest_of(*other));
    const auto is_shared = [&theirs](const Extent& ours) {
      auto same = std::ranges::lower_bound(theirs->extents, ours.series, {}, &Extent::series);
      for (; same != theirs->extents.end() && same->series == ours.series; ++same) {
        if (same->times.overlaps(ours.times)) return true;
      }
      return false;
    };
    if (std::ranges::any_of(extents, is_shared)) out.mixed.push_back(&*other);
  }
  return {};
}

Result<void> Resolver::add_mixed(const StoredSeries& series, TimeSpan times, Neighbours& out) {
  if (!head_) return {};
  DUNLIN_ASSIGN(const Device* const device, listed_device(*series.log));
  DUNLIN_ASSIGN(const bool near, overlaps(*device, times, nullptr));
  if (!near) return {};
  DUNLIN_ASSIGN(const std::optional<storage::SeriesInfo> info, history_.series(series.id));
  if (!info) return {Errc::corrupt, "a series of the history is missing"};
  DUNLIN_ASSIGN(const auto outcomes, outcomes_of(*series.log, *series.shape, info->key.tags));
  std::vector<Extent> extents;
  for (const std::uint64_t outcome : outcomes) extents.push_back({outcome, times});
  return add_mixed(*device, extents, nullptr, out);
}

Result<bool> Resolver::overlaps_head(const StoredSeries& series, TimeSpan times) {
  Neighbours found;
  DUNLIN_TRY(add_mixed(series, times, found));
  return !found.empty();
}

Result<void> Resolver::add_chunks(std::span<const StoredSeries> all, TimeSpan times,
                                  Neighbours& out) {
  for (const StoredSeries& each : all) {
    if (each.time_max < times.first) continue;
    storage::History::Page page{each.id, each.span_max, times};
    DUNLIN_ASSIGN(std::vector<storage::ChunkInfo> found, history_.next(page));
    for (storage::ChunkInfo& info : found) {
      if (const auto other = chunk(each, std::move(info)))
        out.chunks.emplace(other->info.id, *other);
    }
  }
  return {};
}

// Returns true if no two readings of the device can have the time of one of these rows. That is
// usual for lone readings, and spares decoding their tags.
Result<bool> Resolver::has_unique_times(const HeadSegment& segment, const SegmentRows& rows) {
  TimeSpan times;
  for (const SegmentRows::Part& part : rows.parts()) {
    if (part.columns->times.empty()) return false;
    for (std::size_t row = part.begin; row < part.end; ++row) {
      const std::optional<UtcMicros> time = part.time(row);
      if (!time || times.contains(*time)) return false;
      times.extend({*time, *time});
    }
  }
  DUNLIN_ASSIGN(const Device* const device, listed_device(*segment.log));
  if (device->compacted.overlaps(times)) return false;
  const Mixed own{times, segment};
  DUNLIN_ASSIGN(const bool shared, overlaps(*device, times, &own));
  return !shared;
}

Result<void> Resolver::add_neighbours(const Mixed& own, Neighbours& out) {
  const Catalog::Log& log = *own.segment.log;
  DUNLIN_ASSIGN(const Device* const device, listed_device(log));
  DUNLIN_ASSIGN(const auto digest, digest_of(own));
  out.repeats = digest->repeats;
  for (const auto& [shape, tags, times] : digest->old) {
    DUNLIN_ASSIGN(const std::vector<StoredSeries> all, related(log, *shape, tags));
    DUNLIN_TRY(add_chunks(all, times, out));
  }
  return add_mixed(*device, digest->extents, &own, out);
}

// ---- readings ----

// A point among the times of a rollup may be one that the rollup counts already.
Result<void> Resolver::drop_late(const Chunk& of_rollups, SegmentRows& rows, States& states) {
  DUNLIN_ASSIGN(const std::vector<TaggedHours> all, rollups(of_rollups));
  const Catalog::Shape& shape = *of_rollups.shape;
  std::map<std::pair<std::uint64_t, std::string_view>, std::vector<TimeSpan>> counted;
  for (const auto& [tags, hours] : all) {
    for (std::size_t i = 0; i < shape.fields.size(); ++i) {
      if (shape.fields[i].type == FieldType::tag || static_cast<int>(i) == shape.nanos_field)
        continue;
      auto& spans = counted[{series_hash(shape.stream->name, tags), shape.fields[i].name}];
      DUNLIN_ASSIGN(spans, read_spans(hours, i));
    }
  }
  std::vector<SegmentRows::Change> late;
  storage::Gap gap{.reason = storage::Gap::Reason::late};
  std::map<const SegmentRows::Columns*, std::vector<std::uint64_t>> hashes;
  for (const SegmentRows::Part& part : rows.parts()) {
    const SegmentRows::Columns& columns = *part.columns;
    if (columns.shape->stream != shape.stream) continue;
    std::vector<std::uint64_t>& of_rows = hashes[&columns];
    if (of_rows.empty()) of_rows = columns.series_hashes(shape.stream->name, false);
    for (std::size_t row = part.begin; row < part.end; ++row) {
      const std::optional<UtcMicros> time = part.time(row);
      if (!time || !of_rollups.times().contains(*time) || !columns.is_point(row)) continue;
      for (std::size_t i = 0; i < std::min(columns.fields.size(), columns.shape->fields.size());
           ++i) {
        const auto spans = counted.find({of_rows[row], columns.shape->fields[i].name});
        if (spans == counted.end() || columns.fields[i].tag(row) == CellTag::missing) continue;
        const auto span = std::ranges::lower_bound(spans->second, *time, {}, &TimeSpan::last);
        if (span == spans->second.end() || !span->contains(*time)) continue;
        late.push_back({rows.index_of(columns), row, true, {}});
        gap.times.extend({*time, *time});
        if (!states.empty()) states[row] = ChunkState::late;
        break;
      }
    }
  }
  if (!late.empty()) snapshot_.read_set.add_gap(gap, shape.stream->name, of_rollups.log->name);
  if (!late.empty() && on_rewrite_) {
    const Catalog::Log& log = *of_rollups.log;
    on_rewrite_(
        {shape.stream->name, log.name, log.log, of_rollups.info.entries.last, true, log.names});
  }
  rows.change(std::move(late));
  return {};
}

// Sets the `states` that are late or purged, unless there are none.
Result<void> Resolver::replay(const Catalog::Log& log, const Neighbours& neighbours,
                              SegmentRows& rows, States& states) {
  PointReplay points(corrector_, log, rows, on_rewrite_);
  SegmentRows other;
  for (const Mixed* const each : neighbours.mixed) {
    if (!points.needs(each->times)) continue;
    DUNLIN_TRY(decode(*each, all_, other));
    DUNLIN_TRY(points.add(*each->segment.log, other));
  }
  for (const auto& [id, each] : neighbours.chunks) {
    if (!each.has_readings() || !points.needs(each.times())) continue;
    DUNLIN_TRY(decode_neighbour(each, all_, other));
    DUNLIN_TRY(points.add(*each.log, other));
  }
  DUNLIN_ASSIGN(const std::vector<std::size_t> purged, points.run(as_written_));
  if (on_split_ && points.split() != nullptr) on_split_(points.split()->name);
  for (const std::size_t row : purged) {
    if (!states.empty()) states[row] = ChunkState::purged;
  }
  for (const auto& [id, each] : neighbours.chunks) {
    if (!each.has_readings()) DUNLIN_TRY(drop_late(each, rows, states));
  }
  return {};
}

Result<void> Resolver::read(const HeadSegment& segment, const WantedFields& wanted,
                            SegmentRows& out) {
  const Mixed own{kAllTimes, segment};
  WantedFields needed = wanted;
  DUNLIN_ASSIGN(needed.corrected, corrector_.touches(*segment.log, segment.entries, wanted));
  DUNLIN_TRY(decode(own, needed, out));
  const auto merges = [&](const SegmentRows::Part& part) {
    const Catalog::Shape& shape = *part.columns->shape;
    if (!as_written_ || !shape.has_points()) return shape.has_points();
    if (!needed.corrected) return false;
    // If a correction deletes the last write of a point, the earlier ones must not show.
    TimeSpan times;
    for (std::size_t row = part.begin; row < part.end; ++row) {
      if (const std::optional<UtcMicros> time = part.time(row)) times.extend({*time, *time});
    }
    return std::ranges::any_of(shape.stream->corrections,
                               [times](const auto* each) { return each->times().overlaps(times); });
  };
  Neighbours neighbours;
  if (std::ranges::any_of(out.parts(), merges)) {
    DUNLIN_ASSIGN(const bool alone, has_unique_times(segment, out));
    if (!alone) DUNLIN_TRY(add_neighbours(own, neighbours));
  }
  if (neighbours.empty())
    return needed.corrected ? corrector_.apply(*segment.log, out) : Result<void>();
  DUNLIN_TRY(decode(own, all_, out));
  States none;
  return replay(*segment.log, neighbours, out, none);
}

Result<Resolver::States> Resolver::resolve(const Chunk& chunk, const storage::ChunkRecord& record,
                                           const WantedFields& wanted, SegmentRows& out) {
  const Catalog::Log& log = *chunk.log;
  Neighbours neighbours;
  if (chunk.shape->has_points() && chunk.series.mixed) {
    DUNLIN_TRY(add_neighbours({chunk.times(), {&log}, std::make_shared<Chunk>(chunk)}, neighbours));
  } else if (chunk.shape->has_points()) {
    std::vector<StoredSeries> all{chunk.series};
    if (chunk.shape->stream->joins || log.stamp != 0) {
      DUNLIN_ASSIGN(all, related(log, *chunk.shape, record.tags));
    }
    DUNLIN_TRY(add_chunks(all, chunk.times(), neighbours));
    neighbours.chunks.erase(chunk.info.id);
    DUNLIN_TRY(add_mixed(chunk.series, chunk.times(), neighbours));
  }
  const bool corrected = chunk.series.mixed ? !chunk.shape->steps.empty() : stamp_of(chunk) != 0;
  if (!corrected && neighbours.empty()) {
    WantedFields needed = wanted;
    needed.times = needed.times || chunk.shape->has_points();
    DUNLIN_TRY(out.decode_chunk(record.body, log, needed));
    if (chunk.series.mixed || !chunk.shape->has_points() || !out.repeats_times()) return States();
  }
  DUNLIN_TRY(out.decode_chunk(record.body, log, all_));
  States states(out.chunk().rows, ChunkState::shadowed);
  DUNLIN_TRY(replay(log, neighbours, out, states));
  if (out.changes() == 0 && chunk.info.entries.last <= log.last) return States();
  for (const SegmentRows::Part& part : out.parts())
    std::fill(states.data() + part.begin, states.data() + part.end, ChunkState::visible);
  return states;
}

Result<void> Resolver::read(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out) {
  DUNLIN_ASSIGN(storage::ChunkRecord record, history_.record(chunk.info));
  if (chunk.resolved && !chunk.info.has_patch)
    return out.decode_chunk(std::move(record.body), *chunk.log, wanted);
  // The numbers of rows depend on the written tags.
  if (chunk.resolved && (!wanted.rows || chunk.info.shown_tags.empty())) {
    const Result<Bytes> patch = history_.derived(chunk.info, storage::History::Derived::patch);
    Result<Bytes> patched = patch.ok() ? apply_patch(record.body, *patch) : patch;
    if (patched.ok()) return out.decode_chunk(*std::move(patched), *chunk.log, wanted, true);
  }
  DUNLIN_TRY(resolve(chunk, record, chunk.series.only != nullptr ? all_ : wanted, out));
  if (chunk.series.only == nullptr) return {};
  std::vector<SegmentRows::Change> others;
  const std::vector<std::uint64_t> hashes = out.chunk().series_hashes({}, false);
  const std::uint64_t only = series_hash({}, *chunk.series.only);
  for (std::size_t row = 0; row < hashes.size(); ++row) {
    if (hashes[row] != only) others.push_back({0, row, true, {}});
  }
  out.change(std::move(others));
  return {};
}

Result<std::vector<TaggedHours>> Resolver::read_rollups(const Chunk& chunk) {
  if (chunk.log->stamp != 0) {
    DUNLIN_ASSIGN(const RolledPoints points, RolledPoints::of_chunk(*snapshot_.db, chunk));
    const Reach revoked = points.revoked(catalog_, chunk);
    if (revoked == Reach::some) note_gap(chunk, storage::Gap::Reason::rolled_back);
    if (revoked != Reach::none) return std::vector<TaggedHours>();
  }
  if (chunk.resolved && chunk.info.has_hours) {
    const Result<Bytes> cached = history_.derived(chunk.info, storage::History::Derived::hours);
    Result<RollupBody> body = cached.ok() ? RollupBody::decode(*cached) : cached.error();
    if (body.ok()) return std::move(body->series);
  }
  if (chunk.resolved && !chunk.info.has_hours) {
    DUNLIN_ASSIGN(const storage::ChunkRecord record, history_.record(chunk.info));
    DUNLIN_ASSIGN(RollupBody body, RollupBody::of_record(record.body));
    return std::move(body.series);
  }
  DUNLIN_ASSIGN(Corrector::CorrectedRollups found, correct_rollups(*this, *snapshot_.db, chunk));
  const auto made_at = [&all = snapshot_.catalog->corrections()](const std::string& id) {
    const auto one = std::ranges::find(all, id, &Correction::id);
    return one == all.end() ? "an unknown time" : utc_second_text(one->time);
  };
  for (const std::string& id : found.ignored) {
    snapshot_.read_set.warn(
        Warning::Code::uncorrected,
        "Retention has left only rollups of some hours, and they cannot follow the correction of",
        made_at(id));
  }
  for (const std::string& id : found.doubled) {
    snapshot_.read_set.warn(
        Warning::Code::doubled,
        "Retention has left only rollups of points that were written anew, and they may count "
        "twice since the undoing of the correction of",
        made_at(id));
  }
  for (const std::string& id : found.irreversible) {
    snapshot_.read_set.warn(
        Warning::Code::uncorrected,
        "Retention has deleted the original readings of some hours, so they still follow the "
        "correction of",
        made_at(id));
  }
  return std::move(found.series);
}

Result<std::vector<TaggedHours>> Resolver::rollups(const Chunk& chunk) {
  Result<std::vector<TaggedHours>> found = read_rollups(chunk);
  if (found.ok() || found.error().code != Errc::corrupt) return found;
  note_gap(chunk, storage::Gap::Reason::damaged);
  return std::vector<TaggedHours>();
}

}  // namespace dunlin::series
