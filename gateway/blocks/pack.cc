// Turns head segments into a block.
#include <algorithm>
#include <numeric>
#include <set>
#include <unordered_map>
#include <unordered_set>

#include "common/core/codec/entry_codec.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/codec/skeleton.h"
#include "common/core/log/chain.h"
#include "common/storage/row_values.h"
#include "gateway/blocks/block_writer.h"

namespace dunlin::gateway::blocks {

namespace {

using storage::Connection;
using storage::loaded;
using storage::Statement;

// One job holds about this much in memory, or six times as much for a log with very many series.
constexpr std::size_t kPackMemory = 16 << 20;
constexpr std::size_t kPackSegmentsMax = 1024;
// A segment with a larger payload might be too large when we encode it, so we try that first.
constexpr std::uint64_t kSafePayloadBytes = 48 * 1024;
constexpr std::size_t kIndexedTagsBytesMax = 4096;

// A head segment, and what will replace it.
struct Source {
  std::int64_t id = 0;
  Interval entries;
  std::uint64_t bytes = 0, readings = 0;
  Hash before{};
  Bytes skeleton = {};
};

// Returns the next consecutive segments that overlap no other segment and no block.
Result<std::vector<Source>> next_run(Job& job, const HeadRange& range) {
  DUNLIN_ASSIGN(Statement select, job.db.prepare(R"sql(
SELECT id, first, last, length(body), readings FROM segments s INDEXED BY segments_head
WHERE log = ?1 AND first >= ?2 AND streams <> x'' AND id <= ?3 AND first > ifnull(
  (SELECT last FROM log_blocks WHERE log = ?1 AND first <= s.last AND state < 3
   ORDER BY first DESC LIMIT 1), 0)
ORDER BY first, last)sql",
                                                 job.log.id, range.from, range.arrived_by));
  std::vector<Source> run;
  std::uint64_t bytes = 0, readings = 0;
  DUNLIN_FOR_EACH_ROW(select) {
    const Source next{select.integer(0),
                      {loaded(select.integer(1)), loaded(select.integer(2))},
                      loaded(select.integer(3)),
                      loaded(select.integer(4))};
    if (!run.empty() &&
        (next.entries.first != run.back().entries.last + 1 ||
         job.period_of(next.id) != job.period_of(run.back().id) ||
         bytes + next.bytes > job.limits.block_bytes || run.size() == kPackSegmentsMax))
      return run;
    bytes += next.bytes;
    readings += next.readings;
    run.push_back(next);
  }
  if (readings < range.readings_min) run.clear();
  return run;
}

// Returns the hash of an entry that ends a segment, if the log's state or the next segment has it.
Result<std::optional<Hash>> hash_after(Job& job, Seq last) {
  DUNLIN_ASSIGN(Statement log, job.db.prepare("SELECT state FROM logs WHERE id = ?1", job.log.id));
  DUNLIN_TRY(log.step());
  DUNLIN_ASSIGN(const LogState state, decode_log_state(job.log.log, log.blob(0)));
  if (const Hash* const hash = state.hash_after(last)) return std::optional(*hash);
  DUNLIN_ASSIGN(Statement next,
                job.db.prepare("SELECT body, streams FROM segments WHERE log = ?1 AND first = ?2",
                               job.log.id, last + 1));
  DUNLIN_ASSIGN(const bool found, next.step());
  if (!found) return {std::nullopt};
  DUNLIN_ASSIGN(const SegmentHeader header, storage::header_in(next, 0));
  return std::optional(header.before);
}

// Sorts the readings of entries into their series, and makes chunks of them.
class Sorter {
 public:
  Sorter(Job& job, SeriesFinder finder) : job_(job), finder_(std::move(finder)) {}

  // Takes the readings out of an entry, and leaves its skeleton.
  Result<void> strip(Entry& entry);
  std::size_t memory() const { return memory_; }
  // Returns the chunks in the order of their series, and updates what take_series() returns.
  Result<std::vector<NewChunk>> chunks();
  std::deque<IndexedSeries> take_series() { return std::move(series_); }
  std::vector<Crowded> crowded() const;

 private:
  // The readings of one shape. Readings with the same cells in their tags form a group.
  struct Shaped {
    explicit Shaped(const ChunkShape& shape) : rows(shape) {}
    std::int64_t series_at(std::size_t row) const {
      const IndexedSeries* const found = series[rows.groups[row]];
      return found == nullptr ? storage::kUnindexed : found->id;
    }

    ChunkRows rows;
    const query::Catalog::Shape* schema = nullptr;  // null if the readings cannot be indexed
    std::vector<std::size_t> tags, fields;
    std::unordered_map<std::string, std::uint32_t> groups;
    std::vector<IndexedSeries*> series;  // of each group; null if it is not indexed
    std::vector<std::int64_t> places;    // of the current entry's readings; see strip_readings()
    std::size_t placed = 0;
  };
  struct Stream {
    std::optional<std::uint64_t> room;  // how many more series the index takes
    bool crowded = false;
    std::unordered_map<std::string_view, IndexedSeries*> known;
  };

  Shaped& shaped_for(const Samples& op);
  Result<std::uint32_t> group_of(Shaped& shaped, const Rows& rows, std::size_t row);
  Result<IndexedSeries*> series_of(const query::Catalog::Shape& schema, const Tags& tags);
  Result<std::uint64_t> room_for(const std::string& stream);
  Result<void> note_newest(IndexedSeries& series, ByteView chunk, std::optional<Seq> cut);
  Result<void> find_newest_again(IndexedSeries& series);

  Job& job_;
  SeriesFinder finder_;
  std::map<ChunkShape, Shaped> shapes_;
  std::map<std::string_view, Stream> streams_;
  std::deque<IndexedSeries> series_;
  std::size_t memory_ = 0;
  std::string key_;
  query::SegmentRows decoded_;
};

Sorter::Shaped& Sorter::shaped_for(const Samples& op) {
  const auto [at, fresh] = shapes_.try_emplace(ChunkShape::of(op), ChunkShape::of(op));
  Shaped& shaped = at->second;
  if (!fresh) return shaped;
  const auto defined = job_.log.definitions->find(op.stream);
  const query::Catalog::Shape* schema =
      defined == job_.log.definitions->end() ? nullptr : defined->second;
  for (std::size_t i = 0; i < op.rows.fields(); ++i) {
    const bool tag =
        schema != nullptr && i < schema->fields.size() && schema->fields[i].type == FieldType::tag;
    shaped.rows.columns[i].by_group = tag;
    (tag ? shaped.tags : shaped.fields).push_back(i);
  }
  if (!op.boot || job_.log.boots->contains(*op.boot)) shaped.schema = schema;
  memory_ += sizeof(Shaped) + op.rows.fields() * 128;
  return shaped;
}

Result<std::uint32_t> Sorter::group_of(Shaped& shaped, const Rows& rows, std::size_t row) {
  key_.clear();
  for (const std::size_t tag : shaped.tags) {
    const Cell& cell = rows.cell(row, tag);
    if (cell.kind == Cell::Kind::text) {
      key_ += rows.text(cell);
    } else if (cell.kind != Cell::Kind::missing) {
      key_ +=
          '\xfe' + std::to_string(shaped.series.size());  // makes a group for this reading alone
    }
    key_ += cell.kind == Cell::Kind::text ? '\xff' : '\xfd';  // these bytes never occur in UTF-8
  }
  const auto [group, fresh] =
      shaped.groups.try_emplace(key_, static_cast<std::uint32_t>(shaped.series.size()));
  if (!fresh) return group->second;
  for (const std::size_t tag : shaped.tags) shaped.rows.add_cell(tag, rows, rows.cell(row, tag));
  memory_ += 96 + key_.size() + shaped.tags.size() * 9;
  IndexedSeries*& series = shaped.series.emplace_back();
  if (shaped.schema != nullptr) {
    DUNLIN_ASSIGN(series, series_of(*shaped.schema, tags_of(shaped.schema->fields, rows, row)));
  }
  return group->second;
}

Result<IndexedSeries*> Sorter::series_of(const query::Catalog::Shape& schema, const Tags& tags) {
  const std::string& name = schema.stream->name;
  Stream& stream = streams_[name];
  std::string json = tags_json(tags);
  if (json.size() > kIndexedTagsBytesMax) return nullptr;
  if (const auto known = stream.known.find(json); known != stream.known.end()) return known->second;
  DUNLIN_ASSIGN(std::optional<IndexedSeries> found, finder_.find(name, json));
  if (!found && !stream.room) {
    DUNLIN_ASSIGN(stream.room, room_for(name));
  }
  if (!found && *stream.room == 0) {
    stream.crowded = true;
    return nullptr;
  }
  if (!found) *stream.room -= 1;
  IndexedSeries& series =
      series_.emplace_back(found ? *std::move(found) : finder_.make(name, std::move(json)));
  // Count the newest values too, which come later.
  memory_ += sizeof(IndexedSeries) + series.tags.size() + 16 * schema.fields.size();
  stream.known.emplace(series.tags, &series);
  return &series;
}

// Series of which only summaries remain do not count against the limit of their stream.
Result<std::uint64_t> Sorter::room_for(const std::string& stream) {
  DUNLIN_ASSIGN(Statement count, job_.db.prepare(R"sql(
SELECT count(*), (SELECT count(*) FROM series_index) FROM series_index WHERE log = ?1 AND stream = ?2
  AND last >= (SELECT first FROM log_blocks WHERE log = ?1 AND state < 3 AND state = 0
               ORDER BY first LIMIT 1))sql",
                                                 job_.log.id, stream));
  DUNLIN_TRY(count.step());
  const bool full = loaded(count.integer(1)) + series_.size() >= job_.limits.all_series;
  const std::uint64_t limit = job_.limits.stream_series / (full ? 100 : 1);
  return limit - std::min(limit, loaded(count.integer(0)));
}

Result<void> Sorter::strip(Entry& entry) {
  std::map<Shaped*, std::size_t> begins;  // where the entry's readings of each shape begin
  for (const Op& op : entry.ops) {
    const auto* samples = std::get_if<Samples>(&op);
    if (samples == nullptr || samples->rows.empty()) continue;
    Shaped& shaped = shaped_for(*samples);
    ChunkRows& to = shaped.rows;
    const Rows& rows = samples->rows;
    begins.try_emplace(&shaped, to.times.size());
    const std::size_t text_bytes = to.text_bytes;
    for (std::size_t row = 0; row < rows.size(); ++row) {
      DUNLIN_ASSIGN(to.groups.emplace_back(), group_of(shaped, rows, row));
      to.times.push_back(rows.time(row));
      to.entries.push_back(storage::stored(entry.seq));
      for (const std::size_t field : shaped.fields) to.add_cell(field, rows, rows.cell(row, field));
    }
    memory_ += rows.size() * (24 + 9 * shaped.fields.size()) + to.text_bytes - text_bytes;
  }
  for (const auto& [shaped, begin] : begins) {
    std::vector<std::size_t> natural(shaped->rows.times.size() - begin);
    std::iota(natural.begin(), natural.end(), begin);
    std::ranges::stable_sort(natural, {}, [of = shaped](std::size_t row) {
      return std::pair(of->rows.times[row], of->series_at(row));
    });
    std::vector<std::int64_t> places(natural.size());
    for (std::size_t place = 0; place < natural.size(); ++place)
      places[natural[place] - begin] =
          storage::stored(place) - storage::stored(natural[place] - begin);
    shaped->places = std::move(places);
    shaped->placed = 0;
  }
  for (Op& op : entry.ops) {
    auto* samples = std::get_if<Samples>(&op);
    if (samples == nullptr || samples->rows.empty()) continue;
    Shaped& shaped = shaped_for(*samples);
    const std::size_t begin = std::exchange(shaped.placed, shaped.placed + samples->rows.size());
    strip_readings(*samples, std::span(shaped.places).subspan(begin, shaped.placed - begin));
  }
  return {};
}

Result<std::vector<NewChunk>> Sorter::chunks() {
  std::vector<NewChunk> all;
  for (auto& [shape, each] : shapes_) {
    Shaped& shaped = each;
    shaped.groups = {};
    std::vector<std::uint32_t> order(shaped.rows.times.size());
    std::iota(order.begin(), order.end(), 0U);
    std::vector<std::int64_t> series(order.size());
    for (const std::uint32_t row : order) series[row] = shaped.series_at(row);
    std::ranges::stable_sort(order, {}, [&](std::uint32_t row) {
      return std::pair(series[row], shaped.rows.times[row]);
    });
    const auto take = [&](NewChunk chunk, std::span<const std::uint32_t> rows) -> Result<void> {
      if (IndexedSeries* const indexed = shaped.series[shaped.rows.groups[rows.front()]]) {
        indexed->last = std::max(indexed->last, chunk.last);
        indexed->time_max = std::max(indexed->time_max, chunk.time_max);
        if (!storage::short_checked(indexed->newest).ok()) DUNLIN_TRY(find_newest_again(*indexed));
        DUNLIN_TRY(note_newest(*indexed, chunk.bytes, std::nullopt));
      }
      all.push_back(std::move(chunk));
      return {};
    };
    for (std::size_t begin = 0, end = 0; begin < order.size(); begin = end) {
      while (end < order.size() && series[order[end]] == series[order[begin]]) ++end;
      DUNLIN_TRY(make_chunks(job_.log, series[order[begin]], shaped.rows,
                             std::span(order).subspan(begin, end - begin), take));
    }
  }
  std::ranges::stable_sort(all, {}, &NewChunk::series);
  return all;
}

// Reads all chunks of a series, because a rollback or retention has taken one of its newest values.
Result<void> Sorter::find_newest_again(IndexedSeries& series) {
  series.newest = query::encode_newest({});
  DUNLIN_ASSIGN(Statement select,
                job_.db.prepare("SELECT c.part, c.start, c.size, b.last FROM log_blocks b"
                                " CROSS JOIN log_chunks c ON c.block = b.id AND c.series = ?2"
                                " WHERE b.log = ?1 AND b.state < 3 AND b.state = 0"
                                " ORDER BY b.first, c.id",
                                job_.log.id, series.id));
  PartReader parts;
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const ByteView chunk,
                  parts.read(job_.db, select.integer(0), select.integer(1), select.integer(2)));
    DUNLIN_TRY(note_newest(series, chunk, loaded(select.integer(3))));
  }
  return {};
}

Result<void> Sorter::note_newest(IndexedSeries& series, ByteView chunk, std::optional<Seq> cut) {
  DUNLIN_ASSIGN(std::vector<query::Newest> values, query::decode_newest(series.newest, job_.log));
  DUNLIN_ASSIGN(const ChunkReader head, ChunkReader::open(chunk));
  DUNLIN_TRY(decode_fields(job_.log, chunk, decoded_, cut));
  if (decoded_.parts().empty()) return {};
  const query::SegmentRows::Columns& columns = *decoded_.parts().front().columns;
  const auto name_of = [this](const query::Newest& value) -> std::string_view {
    const auto shape = job_.log.definitions->find(value.definition);
    if (shape == job_.log.definitions->end() || value.field >= shape->second->fields.size())
      return {};
    return shape->second->fields[value.field].name;
  };
  const std::size_t fields = std::min(columns.fields.size(), columns.shape->fields.size());
  for (std::size_t field = 0; field < fields; ++field) {
    if (!columns.fields[field].decoded()) continue;
    query::Newest fresh{head.shape().stream, field, query::newest_in(decoded_, job_.log, field)};
    if (!fresh.point.exists()) continue;
    const auto known = std::ranges::find_if(values, [&](const query::Newest& value) {
      return value.definition == fresh.definition ? value.field == field
                                                  : name_of(value) == name_of(fresh);
    });
    if (known == values.end()) {
      values.push_back(std::move(fresh));
    } else if (known->point.order() <= fresh.point.order()) {
      *known = std::move(fresh);
    }
  }
  series.newest = query::encode_newest(values);
  return {};
}

std::vector<Crowded> Sorter::crowded() const {
  std::map<std::string_view, std::pair<std::size_t, std::string>> most;
  for (const auto& [shape, shaped] : shapes_) {
    if (shaped.schema == nullptr) continue;
    const auto stream = streams_.find(shaped.schema->stream->name);
    if (stream == streams_.end() || !stream->second.crowded) continue;
    for (const std::size_t tag : shaped.tags) {
      const ChunkRows::Column& column = shaped.rows.columns[tag];
      std::unordered_set<std::string_view> values;
      for (std::size_t i = 0; i < column.tags.size(); ++i) {
        if (column.tags[i] == CellTag::text)
          values.insert(shaped.rows.texts[static_cast<std::size_t>(column.values[i])]);
      }
      auto& known = most[stream->first];
      if (values.size() > known.first) known = {values.size(), shaped.schema->fields[tag].name};
    }
  }
  std::vector<Crowded> found;
  for (const auto& [stream, tag] : most) found.push_back({std::string(stream), tag.second});
  return found;
}

// Reads the segments of a run into the sorter, and shortens the run to those that were read.
// Returns the hash of their last entry.
Result<std::optional<Hash>> read_run(Job& job, std::vector<Source>& run, std::uint64_t full,
                                     std::size_t& sound, Sorter& sorter) {
  DUNLIN_ASSIGN(std::optional<Hash> end, hash_after(job, run.back().entries.last));
  DUNLIN_ASSIGN(Statement select, job.db.prepare("SELECT body FROM segments WHERE id = ?1"));
  std::uint64_t readings = 0;
  for (std::size_t i = 0; i < run.size(); ++i) {
    sound = i;
    Source& source = run[i];
    DUNLIN_ASSIGN(const bool found, select.with(source.id).step());
    if (!found) return log_changed();
    const Bytes body(select.blob(0).begin(), select.blob(0).end());
    select.reset();
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(body));
    if (Interval{header.first, header.last} != source.entries) return log_changed();
    source.before = header.before;
    std::vector<Entry> entries;
    bool fits =
        sorter.memory() < (readings < full ? 6 : 1) * kPackMemory && (end || i + 1 < run.size());
    if (fits) {
      DUNLIN_ASSIGN(entries, decode_entries(header));
      fits = header.payload_size <= kSafePayloadBytes || encode_like(header, entries).ok();
    }
    if (!fits) {
      run.resize(i);
      return std::optional(header.before);
    }
    for (Entry& entry : entries) DUNLIN_TRY(sorter.strip(entry));
    DUNLIN_ASSIGN(source.skeleton, encode_like(header, entries));
    readings += source.readings;
  }
  return end;
}

// Rebuilds the entries as a Fetch will, and checks that their hashes lead to `end`.
Result<void> verify(const std::vector<Source>& run, const std::vector<NewChunk>& chunks,
                    const Hash& end, std::size_t& sound) {
  Bytes scratch;
  for (std::size_t begin = 0, next = 0; begin < run.size(); begin = next) {
    Rebuilder rebuilder;
    for (; next < run.size() && !rebuilder.full(); ++next)
      DUNLIN_TRY(rebuilder.add_skeleton(run[next].skeleton));
    for (const NewChunk& chunk : chunks) DUNLIN_TRY(rebuilder.add_chunk(chunk.bytes));
    for (std::size_t i = begin; i < next; ++i) {
      sound = i;
      DUNLIN_ASSIGN(const std::vector<Entry> entries, rebuilder.take(run[i].entries.first));
      Hash hash = run[i].before;
      for (const Entry& entry : entries) hash = chain_next(hash, entry_digest(entry, scratch));
      if (hash != (i + 1 < run.size() ? run[i + 1].before : end))
        return {Errc::bad_hash,
                "entry " + std::to_string(run[i].entries.last) + " has another hash"};
    }
  }
  return {};
}

// Puts the skeletons in place of the segments. Deletes and inserts the rows, because SQLite does
// not join pages whose rows merely shrink.
Result<std::int64_t> put_skeletons(Connection& db, std::int64_t log,
                                   const std::vector<Source>& run) {
  DUNLIN_ASSIGN(Statement hide_spans,
                db.prepare("UPDATE boot_spans SET segment = -segment WHERE segment = ?1"));
  DUNLIN_ASSIGN(Statement remove, db.prepare("DELETE FROM segments WHERE id = ?1 AND first = ?2"
                                             " AND last = ?3 RETURNING time_min, time_max"));
  DUNLIN_ASSIGN(
      Statement insert,
      db.prepare("INSERT INTO segments(id, log, first, last, time_min, time_max, readings,"
                 " streams, body) VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, x'', ?8)"));
  std::vector<std::pair<UtcMicros, UtcMicros>> times;
  for (const Source& source : run) {
    DUNLIN_TRY(hide_spans.run(source.id));
    remove.with(source.id, source.entries.first, source.entries.last);
    DUNLIN_ASSIGN(const bool found, remove.step());
    if (!found) return log_changed();
    times.emplace_back(remove.integer(0), remove.integer(1));
    remove.reset();
  }
  std::int64_t growth = 0;
  for (std::size_t i = 0; i < run.size(); ++i) {
    const Source& source = run[i];
    Bytes body = source.skeleton;
    storage::append_checksum(body);
    DUNLIN_TRY(insert.run(source.id, log, source.entries.first, source.entries.last, times[i].first,
                          times[i].second, source.readings, body));
    DUNLIN_TRY(hide_spans.run(-source.id));
    growth += std::ssize(body) - storage::stored(source.bytes);
  }
  return growth;
}

// Packs the first segments of a run, and shortens the run to them. After an error that one segment
// has caused, `sound` is the number of segments before it.
Result<void> pack_run(Job& job, std::vector<Source>& run, std::uint64_t full, std::size_t& sound,
                      Packed& packed) {
  DUNLIN_ASSIGN(SeriesFinder finder, SeriesFinder::open(job));
  std::optional<Sorter> sorter(std::in_place, job, std::move(finder));
  DUNLIN_ASSIGN(const std::optional<Hash> end, read_run(job, run, full, sound, *sorter));
  if (run.empty()) return {};
  packed.crowded = sorter->crowded();
  DUNLIN_ASSIGN(std::vector<NewChunk> chunks, sorter->chunks());
  const std::deque<IndexedSeries> series = sorter->take_series();
  sorter.reset();
  DUNLIN_TRY(verify(run, chunks, *end, sound));
  DUNLIN_TRY(write_series(job, series));
  BlockWriter writer(job);
  for (NewChunk& chunk : chunks) DUNLIN_TRY(writer.add(std::move(chunk)));
  const auto [first, last] = std::ranges::minmax_element(run, {}, &Source::id);
  const storage::Block place{.entries = {run.front().entries.first, run.back().entries.last},
                             .arrived = last->id,
                             .began = first->id};
  return writer.publish(storage::BlockState::live, place,
                        [&](Connection& db) { return put_skeletons(db, job.log.id, run); });
}

}  // namespace

Result<Packed> pack_segments(Job& job, const HeadRange& range) {
  DUNLIN_ASSIGN(std::vector<Source> run, next_run(job, range));
  Packed packed;
  if (!run.empty()) packed.next = run.front().entries.last + 1;
  // A damaged segment stays in the head. The segments before it get another try without it.
  for (std::size_t sound = 0; !run.empty(); run.resize(std::min(sound, run.size() - 1))) {
    sound = 0;
    const Result<void> done = pack_run(job, run, range.readings_full, sound, packed);
    if (done.ok()) {
      if (!run.empty()) packed.next = run.back().entries.last + 1;
      break;
    }
    const Errc code = done.error().code;
    if (code != Errc::malformed && code != Errc::truncated && code != Errc::bad_hash &&
        code != Errc::too_large && code != Errc::unsupported)
      return done.error();
    packed.failure = done.error();
  }
  return packed;
}

}  // namespace dunlin::gateway::blocks
