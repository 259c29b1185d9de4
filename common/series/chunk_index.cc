#include "common/series/chunk_index.h"

#include <algorithm>
#include <set>

#include "common/series/corrector.h"
#include "common/series/point_merger.h"
#include "common/storage/blocks.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

using storage::loaded;

// The limit on the length of values is meant for a user's statement. This class lifts it while it
// reads summaries and newest values.
class LongValues {
 public:
  explicit LongValues(storage::Connection& db)
      : db_(db.raw()), before_(sqlite3_limit(db_, SQLITE_LIMIT_LENGTH, INT32_MAX)) {}
  ~LongValues() { sqlite3_limit(db_, SQLITE_LIMIT_LENGTH, before_); }
  LongValues(const LongValues&) = delete;
  LongValues& operator=(const LongValues&) = delete;

 private:
  sqlite3* db_;
  int before_;
};

bool has_as_field(const Catalog::Shape& shape, const std::vector<TagCondition>& conditions) {
  return std::ranges::any_of(conditions, [&shape](const TagCondition& condition) {
    const auto field = std::ranges::find(shape.fields, condition.key, &Field::name);
    return field != shape.fields.end() && field->type != FieldType::tag;
  });
}

// The id of a part of a split series has the number of the part, from 1, above these bits.
constexpr int kPartShift = 48;
std::int64_t stored_id(std::int64_t series) {
  return series & ((std::int64_t{1} << kPartShift) - 1);
}

// Returns whether corrections may give a series another value of a tag than the index has.
bool is_retagged(const Catalog::Shape& shape, const std::string& key) {
  return std::ranges::any_of(shape.steps, [&key](const Catalog::Step& step) {
    const Correction& correction = *step.correction;
    const auto is_set = [&](const Correction::Assignment& each) {
      return correction.column(each.column)->declared == key;
    };
    return correction.new_name == key || std::ranges::any_of(correction.set, is_set);
  });
}

}  // namespace

bool matches(const Tags& tags, const std::vector<TagCondition>& conditions) {
  return std::ranges::all_of(conditions, [&tags](const TagCondition& condition) {
    return std::ranges::count(condition.values, tag_value(tags, condition.key)) > 0;
  });
}

Result<void> ChunkIndex::start(const Catalog& catalog, ScanFilter filter) {
  if (std::exchange(catalog_, &catalog) != &catalog) corrector_.reset();
  filter_ = std::move(filter);
  if (points_ && !points_->serves(catalog, filter_.wanted)) points_.reset();
  packed_ = catalog.has_blocks() && !filter_.places;
  logs_.clear();
  by_id_.clear();
  const auto& streams = filter_.wanted.table ? catalog.tables() : catalog.streams();
  if (!filter_.wanted.stream) {
    for (const Catalog::Log& log : catalog.logs()) {
      if (!filter_.logs || filter_.logs(log)) logs_.push_back({&log});
    }
  } else if (const auto stream = streams.find(*filter_.wanted.stream); stream != streams.end()) {
    for (const auto& [index, id] : stream->second.definitions) {
      const Catalog::Log& log = catalog.logs()[index];
      if (logs_.empty() || logs_.back().log != &log) {
        if (filter_.logs && !filter_.logs(log)) continue;
        logs_.push_back({&log});
      }
      logs_.back().ids.push_back(id);
      if (!filter_.tags.empty() && has_as_field(*log.definitions->at(id), filter_.tags))
        logs_.back().untagged.push_back(id);
    }
  }
  for (Log& log : logs_) by_id_.emplace_back(log.log->id, &log);
  std::ranges::sort(by_id_);
  if (!packed_) return {};
  DUNLIN_TRY(find_heads());
  // Readings of a boot whose time is unknown are never indexed.
  filter_.only_unindexed = filter_.only_unindexed || filter_.untimed;
  if (filter_.tags.empty() || filter_.only_unindexed) return {};
  for (Log& log : logs_) log.series.emplace();
  DUNLIN_TRY(for_each_series([](const Series& series) -> Result<void> {
    series.log->series->push_back(stored_id(series.id));
    return {};
  }));
  for (Log& log : logs_) {
    std::ranges::sort(*log.series);
    log.series->erase(std::unique(log.series->begin(), log.series->end()), log.series->end());
  }
  return {};
}

ChunkIndex::Log* ChunkIndex::find(std::int64_t log) {
  const auto found =
      std::ranges::lower_bound(by_id_, log, {}, &decltype(by_id_)::value_type::first);
  return found != by_id_.end() && found->first == log ? found->second : nullptr;
}

// In a large fleet, two statements for all logs are cheaper than two for each log.
Result<void> ChunkIndex::find_heads() {
  constexpr std::size_t kFewLogs = 16;
  if (logs_.size() <= kFewLogs) return {};
  for (const auto& [flag, sql] :
       {std::pair(&Log::has_head,
                  "SELECT DISTINCT log FROM segments INDEXED BY segments_head"
                  " WHERE streams <> x''"),
        std::pair(&Log::unindexed,
                  "SELECT DISTINCT log FROM log_blocks INDEXED BY log_blocks_unindexed"
                  " WHERE state = 0 AND unindexed > 0")}) {
    for (Log& log : logs_) log.*flag = false;
    DUNLIN_ASSIGN(storage::Statement select, db_->cached(sql));
    DUNLIN_FOR_EACH_ROW(select) {
      if (Log* const log = find(select.integer(0))) log->*flag = true;
    }
  }
  return {};
}

Result<IntervalSet> ChunkIndex::packed_entries(const Catalog::Log& log, Interval segment) {
  IntervalSet entries;
  if (!packed_) return entries;
  if (!select_covering_.prepared()) {
    DUNLIN_ASSIGN(select_covering_,
                  db_->cached("SELECT first, last, state FROM log_blocks WHERE log = ?1"
                              " AND first <= ?2 AND state < 3 ORDER BY first DESC"));
  }
  select_covering_.with(log.id, segment.last);
  DUNLIN_FOR_EACH_ROW(select_covering_) {
    const Interval block{loaded(select_covering_.integer(0)), loaded(select_covering_.integer(1))};
    if (block.last < segment.first) break;
    if (select_covering_.integer(2) == 0 || filter_.summaries) entries.insert(block);
  }
  select_covering_.reset();
  return entries;
}

// Returns the condition that the fewest series fulfil, or null if the index can find none.
Result<const TagCondition*> ChunkIndex::best_condition(
    const std::vector<const Catalog::Shape*>& streams) {
  const TagCondition* best = nullptr;
  std::int64_t fewest = 0;
  for (const TagCondition& condition : filter_.tags) {
    const auto differs = [&](const auto* shape) { return is_retagged(*shape, condition.key); };
    if (std::ranges::count(condition.values, "") > 0 || std::ranges::any_of(streams, differs))
      continue;
    if (filter_.tags.size() == 1) return &condition;
    DUNLIN_ASSIGN(storage::Statement count,
                  db_->cached("SELECT count(*) FROM"
                              " (SELECT 1 FROM series_tags WHERE key = ?1 LIMIT 2000)"));
    std::int64_t series = 0;
    for (const Catalog::Shape* const stream : streams) {
      for (const std::string& value : condition.values) {
        DUNLIN_TRY(count.with(storage::tag_key(stream->written, condition.key, value)).step());
        series += count.integer(0);
        count.reset();
      }
    }
    if (best != nullptr && series >= fewest) continue;
    best = &condition;
    fewest = series;
  }
  return best;
}

// Returns one schema of each stream that the wanted one was written as. There may be several after
// a rename, and in a table, whose streams differ in case.
std::vector<const Catalog::Shape*> ChunkIndex::written_streams() const {
  std::vector<const Catalog::Shape*> streams;
  for (const Log& log : logs_) {
    for (const std::uint64_t id : log.ids) {
      const Catalog::Shape* const shape = log.log->definitions->at(id);
      if (std::ranges::count(streams, shape->written, &Catalog::Shape::written) == 0)
        streams.push_back(shape);
    }
  }
  return streams;
}

// Calls `take` for each series that corrections make of a stored one, if it matches the filter.
Result<void> ChunkIndex::take_corrected(Series series, const Catalog::Shape& shape,
                                        UtcMicros time_max,
                                        const std::function<Result<void>(const Series&)>& take) {
  const Catalog::Log& log = *series.log->log;
  const std::int64_t id = series.id;
  DUNLIN_TRY(corrector().series(log, shape, id, series.tags));
  DUNLIN_ASSIGN(const Corrector::Verdict verdict,
                corrector().verdict({.log = &log,
                                     .shape = &shape,
                                     .series = id,
                                     .time_min = ScanFilter::kLowest,
                                     .time_max = time_max,
                                     .entries = {1, series.last}}));
  if (verdict.gone) return {};
  DUNLIN_ASSIGN(const bool keeps, corrector().keeps_newest(log, id, series.newest, time_max));
  if (!keeps) series.newest = {};
  DUNLIN_ASSIGN(const Corrector::Series* const known, corrector().series(log, shape, id));
  const std::vector<Tags> outcomes = known->outcomes;
  for (std::size_t i = 0; i < outcomes.size(); ++i) {
    if (!matches(outcomes[i], filter_.tags)) continue;
    const std::string tags = tags_json(outcomes[i]);
    series.tags = tags;
    if (outcomes.size() > 1) series.id = id + (static_cast<std::int64_t>(i + 1) << kPartShift);
    DUNLIN_TRY(take(series));
  }
  return {};
}

Result<void> ChunkIndex::for_each_series(const std::function<Result<void>(const Series&)>& take) {
  if (!packed_) return {};
  const std::vector<const Catalog::Shape*> streams = written_streams();
  const LongValues long_values(*db_);
  DUNLIN_ASSIGN(const TagCondition* const indexed, best_condition(streams));
  DUNLIN_ASSIGN(
      storage::Statement select,
      db_->cached(std::string("SELECT s.id, s.log, s.last, s.tags, s.newest, s.time_max FROM ") +
                  (indexed != nullptr ? "series_tags t CROSS JOIN series_index s"
                                        " ON s.id = t.series WHERE t.key = ?1"
                                      : "series_index s WHERE s.log = ?1") +
                  " AND s.stream = ?2 AND s.time_max >= ?3"));
  const auto read = [&](std::int64_t key, const Catalog::Shape& stream) -> Result<void> {
    select.with(key, stream.written, filter_.time_min);
    DUNLIN_FOR_EACH_ROW(select) {
      const Series series{find(select.integer(1)), select.integer(0), loaded(select.integer(2)),
                          select.text(3), select.blob(4)};
      if (series.log == nullptr) continue;
      if (!stream.steps.empty()) {
        DUNLIN_TRY(take_corrected(series, stream, select.integer(5), take));
        continue;
      }
      if (!filter_.tags.empty()) {
        const Result<Tags> tags = tags_from_json(series.tags);
        if (!tags.ok()) return storage::as_corrupt(tags.error());
        if (!matches(*tags, filter_.tags)) continue;
      }
      DUNLIN_TRY(take(series));
    }
    return {};
  };
  for (const Catalog::Shape* const stream : streams) {
    std::set<std::int64_t> keys;
    if (indexed == nullptr) {
      for (const Log& log : logs_) keys.insert(log.log->id);
    } else {
      // A series has only one of the values, but two of its tags may have the same key.
      for (const std::string& value : indexed->values)
        keys.insert(storage::tag_key(stream->written, indexed->key, value));
    }
    for (const std::int64_t key : keys) DUNLIN_TRY(read(key, *stream));
  }
  return {};
}

bool ChunkIndex::has_chunks(const Log& log) const {
  if (!packed_) return false;
  if (log.unindexed || filter_.only_unindexed) return log.unindexed;
  return !log.series || !log.series->empty() || !log.untagged.empty();
}

Result<bool> ChunkIndex::has_released() {
  if (!catalog_->has_blocks() || filter_.untimed) return false;
  // This spares a gateway without retention the search in each log.
  DUNLIN_ASSIGN(storage::Statement any,
                db_->cached("SELECT 1 FROM log_blocks INDEXED BY log_blocks_idle"
                            " WHERE state > 0 AND state < 3 LIMIT 1"));
  DUNLIN_ASSIGN(const bool some, any.step());
  if (!some) return false;
  DUNLIN_ASSIGN(storage::Statement select, db_->cached(R"sql(
SELECT 1 FROM log_blocks INDEXED BY log_blocks_by_time
WHERE log = ?1 AND state < 3 AND state > 0 AND time_max >= ?2 AND last >= ?3 LIMIT 1)sql"));
  for (const Log& log : logs_) {
    DUNLIN_ASSIGN(const bool found,
                  select.with(log.log->id, filter_.time_min, filter_.seq_min).step());
    if (found) return true;
  }
  return false;
}

Result<std::vector<ChunkIndex::Block>> ChunkIndex::blocks(const Log& log, int limit,
                                                          const Block* after) {
  if (!select_blocks_.prepared()) {
    DUNLIN_ASSIGN(select_blocks_, db_->cached(R"sql(
SELECT id, first, last, time_min, time_max, state FROM log_blocks INDEXED BY log_blocks_by_time
WHERE log = ?1 AND state < 3 AND time_max BETWEEN ?2 AND ?3 AND (time_max < ?3 OR id < ?4)
  AND time_min <= ?5 AND last >= ?6 AND first <= ?7 AND (state = 0 OR ?8)
ORDER BY time_max DESC, id DESC)sql"));
  }
  std::vector<Block> found;
  const Seq valid = log.log->last;
  select_blocks_.with(
      log.log->id, filter_.time_min, after == nullptr ? ScanFilter::kHighest : after->time_max,
      after == nullptr ? ScanFilter::kHighest : after->id, filter_.time_max, filter_.seq_min,
      std::min(filter_.seq_max, storage::stored(valid)), filter_.summaries);
  DUNLIN_FOR_EACH_ROW(select_blocks_) {
    const storage::Statement& row = select_blocks_;
    found.push_back({&log,
                     row.integer(0),
                     {loaded(row.integer(1)), std::min(loaded(row.integer(2)), valid)},
                     row.integer(3),
                     row.integer(4),
                     row.integer(5) != 0});
    if (std::ssize(found) == limit) break;
  }
  select_blocks_.reset();
  return found;
}

Result<std::vector<ChunkIndex::Chunk>> ChunkIndex::chunks(const Block& block) {
  std::vector<Chunk> found;
  const Log& log = *block.log;
  const bool by_series = filter_.only_unindexed || (log.series && log.untagged.empty());
  const auto wanted = [&log](std::int64_t series, std::uint64_t definition) {
    return !log.series || series == storage::kUnindexed ||
           std::ranges::binary_search(*log.series, series) ||
           std::ranges::binary_search(log.untagged, definition);
  };
  if (!by_series || (log.unindexed && !block.released)) {
    DUNLIN_TRY(add_range(block, storage::kUnindexed,
                         by_series ? storage::kUnindexed : ScanFilter::kHighest, false, wanted, {},
                         found));
  }
  if (by_series && !filter_.only_unindexed)
    DUNLIN_TRY(add_chunks(block, *log.series, false, found));
  return found;
}

Result<std::vector<ChunkIndex::Chunk>> ChunkIndex::chunks(const Block& block,
                                                          std::span<const std::int64_t> series,
                                                          bool hours) {
  std::vector<Chunk> found;
  found.reserve(series.size());
  DUNLIN_TRY(add_chunks(block, series, hours, found));
  return found;
}

// Reads series with close ids as one range, which is cheaper than a search for each.
Result<void> ChunkIndex::add_chunks(const Block& block, std::span<const std::int64_t> series,
                                    bool hours, std::vector<Chunk>& out) {
  constexpr std::int64_t kGapMax = 4;
  const std::span<const std::int64_t> parts(
      std::ranges::lower_bound(series, std::int64_t{1} << kPartShift), series.end());
  std::vector<std::int64_t> stored;
  if (!parts.empty()) {
    std::ranges::transform(series, std::back_inserter(stored), stored_id);
    std::ranges::sort(stored);
    series = stored;
  }
  const auto wanted = [series](std::int64_t id, std::uint64_t) {
    return std::ranges::binary_search(series, id);
  };
  for (std::size_t begin = 0, end = 1; begin < series.size(); begin = end++) {
    while (end < series.size() && series[end] - series[end - 1] <= kGapMax) ++end;
    DUNLIN_TRY(add_range(block, series[begin], series[end - 1], hours, wanted, parts, out));
  }
  return {};
}

Result<void> ChunkIndex::add_range(const Block& block, std::int64_t first, std::int64_t last,
                                   bool hours,
                                   const std::function<bool(std::int64_t, std::uint64_t)>& wanted,
                                   std::span<const std::int64_t> parts, std::vector<Chunk>& out) {
  if (!select_chunks_.prepared()) {
    DUNLIN_ASSIGN(select_chunks_, db_->cached(R"sql(
SELECT id, series, definition, time_min, time_max, last, part, start, size, iif(?6, hours, NULL)
FROM log_chunks WHERE block = ?1 AND series BETWEEN ?2 AND ?3 AND time_max >= ?4 AND time_min <= ?5
ORDER BY series, id)sql"));
  }
  const LongValues long_values(*db_);
  const Catalog::Log& log = *block.log->log;
  storage::Statement& row = select_chunks_.with(block.id, first, last, filter_.time_min,
                                                filter_.time_max, hours || log.corrected);
  DUNLIN_FOR_EACH_ROW(row) {
    const std::uint64_t definition = loaded(row.integer(2));
    const auto shape = log.definitions->find(definition);
    if (shape == log.definitions->end() || !filter_.wanted.includes(*shape->second) ||
        !wanted(row.integer(1), definition))
      continue;
    const bool cut = loaded(row.integer(5)) > block.entries.last;
    if (cut && block.released) continue;
    Chunk chunk{&log,
                shape->second,
                row.integer(0),
                row.integer(1),
                row.integer(3),
                row.integer(4),
                cut ? std::optional(block.entries.last) : std::nullopt,
                block.released,
                row.integer(6),
                row.integer(7),
                row.integer(8),
                Bytes(row.blob(9).begin(), row.blob(9).end()),
                definition,
                block.id,
                {block.entries.first, std::min(loaded(row.integer(5)), block.entries.last)}};
    if (chunk.shape->steps.empty()) {
      out.push_back(std::move(chunk));
    } else {
      DUNLIN_TRY(add_corrected(std::move(chunk), parts, out));
    }
    if (!hours && !out.empty()) out.back().hours = {};
  }
  return {};
}

// Adds a chunk unless corrections have deleted it. If its series is split and `parts` has some of
// the parts, adds it for each of these in which it may have readings.
Result<void> ChunkIndex::add_corrected(Chunk chunk, std::span<const std::int64_t> parts,
                                       std::vector<Chunk>& out) {
  DUNLIN_ASSIGN(const Corrector::Verdict verdict, corrector().verdict(chunk));
  // Points also get values from their duplicates, of which the verdict knows nothing.
  DUNLIN_ASSIGN(const bool has_overlaps,
                chunk.shape->has_points() && chunk.part != 0 && (verdict.touched || !parts.empty())
                    ? points().has_overlaps(chunk)
                    : false);
  chunk.corrected = verdict.touched || has_overlaps;
  chunk.mixed = verdict.mixed || has_overlaps;
  if (verdict.gone && !has_overlaps) return {};
  std::vector<Tags> outcomes;
  Tags tags = verdict.tags;
  if (!parts.empty()) {
    DUNLIN_ASSIGN(const auto* const known,
                  corrector().series(*chunk.log, *chunk.shape, chunk.series));
    outcomes = known->outcomes;
    if (!verdict.touched) tags = known->tags;
  }
  const bool split = outcomes.size() > 1;
  for (std::size_t i = 0; i < (split ? outcomes.size() : 1); ++i) {
    const std::int64_t id =
        chunk.series + (static_cast<std::int64_t>(split ? i + 1 : 0) << kPartShift);
    if (split && (!std::ranges::binary_search(parts, id) || (!chunk.mixed && outcomes[i] != tags)))
      continue;
    Chunk& added = out.emplace_back(chunk);
    if (chunk.mixed && chunk.part == 0)
      DUNLIN_TRY(corrector().correct_hours(added, split ? &outcomes[i] : nullptr));
    added.series = id;
  }
  return {};
}

Corrector& ChunkIndex::corrector() {
  if (!corrector_) corrector_ = std::make_shared<Corrector>(*db_, *catalog_);
  return *corrector_;
}

PointMerger& ChunkIndex::points() {
  if (!points_) points_ = std::make_shared<PointMerger>(*db_, *catalog_, filter_.wanted);
  return *points_;
}

Result<bool> ChunkIndex::has_stale_hours(const Chunk& chunk) {
  if (chunk.part == 0) return false;
  // add_corrected() has looked for the overlaps of a corrected chunk.
  if (chunk.mixed || chunk.corrected || !chunk.shape->has_points()) return chunk.mixed;
  if (chunk.series != stored_id(chunk.series)) return false;  // and for those of a split series
  return points().has_overlaps(chunk);
}

Result<void> ChunkIndex::decode(SegmentLoader& loader, std::int64_t segment,
                                const Catalog::Log& log, Interval entries, SegmentRows& out) {
  WantedFields wanted = filter_.wanted;
  if (log.corrected) {
    DUNLIN_ASSIGN(wanted.corrected, corrector().touches(log, entries, wanted));
  }
  DUNLIN_TRY(loader.load(segment, log, entries, wanted, out));
  const auto merges = [this](const SegmentRows::Part& part) {
    const Catalog::Shape& shape = *part.columns->shape;
    return shape.has_points() && (!filter_.as_written || !shape.steps.empty());
  };
  DUNLIN_ASSIGN(const bool corrected, std::ranges::any_of(out.parts(), merges)
                                          ? points().merge(segment, log, entries, out)
                                          : false);
  return wanted.corrected && !corrected ? corrector().apply(log, out) : Result<void>();
}

Result<void> ChunkIndex::decode(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out) {
  if (chunk.shape->steps.empty()) {
    DUNLIN_TRY(decode_as_written(chunk, wanted, out));
    if (!filter_.as_written && chunk.shape->has_points()) DUNLIN_TRY(points().merge(chunk, out));
    return {};
  }
  Chunk stored = chunk;
  stored.series = stored_id(chunk.series);
  WantedFields needed = wanted;
  needed.corrected = chunk.corrected;
  DUNLIN_TRY(decode_as_written(stored, needed, out));
  DUNLIN_ASSIGN(const bool corrected,
                chunk.shape->has_points() ? points().merge(stored, out) : false);
  if (chunk.corrected && !corrected) DUNLIN_TRY(corrector().apply(*chunk.log, out));
  if (stored.series == chunk.series || !chunk.mixed) return {};
  DUNLIN_ASSIGN(const auto* const known,
                corrector().series(*chunk.log, *chunk.shape, stored.series));
  const Tags& tags = known->outcomes.at(static_cast<std::size_t>(chunk.series >> kPartShift) - 1);
  std::vector<SegmentRows::Change> others;
  for (const SegmentRows::Part& part : out.parts()) {
    for (std::size_t row = part.begin; row < part.end; ++row) {
      if (part.columns->tags(row) != tags) others.push_back({0, row, true, {}});
    }
  }
  out.change(std::move(others));
  return {};
}

Result<void> ChunkIndex::decode_as_written(const Chunk& chunk, const WantedFields& wanted,
                                           SegmentRows& out) {
  if (part_ != nullptr && part_id_ != chunk.part &&
      sqlite3_blob_reopen(part_.get(), chunk.part) != SQLITE_OK)
    part_.reset();
  if (sqlite3_blob* opened = nullptr; part_ == nullptr) {
    const int code =
        sqlite3_blob_open(db_->raw(), "main", "log_parts", "body", chunk.part, 0, &opened);
    part_.reset(opened);
    if (code != SQLITE_OK && code != SQLITE_ERROR)
      return storage::sqlite_error(db_->raw(), "cannot read a chunk");
  }
  part_id_ = chunk.part;
  const auto damaged = [&chunk](const std::string& what) {
    return Error{Errc::corrupt, "chunk " + std::to_string(chunk.id) + " of log " +
                                    chunk.log->log.to_string() + ": " + what};
  };
  if (part_ == nullptr || chunk.start < 0 || chunk.size < 0 ||
      chunk.size > sqlite3_blob_bytes(part_.get()) - chunk.start)
    return damaged("its bytes are missing");
  Bytes bytes(static_cast<std::size_t>(chunk.size));
  if (sqlite3_blob_read(part_.get(), bytes.data(), static_cast<int>(chunk.size),
                        static_cast<int>(chunk.start)) != SQLITE_OK)
    return storage::sqlite_error(db_->raw(), "cannot read a chunk");
  const Result<void> decoded = out.decode_chunk(std::move(bytes), *chunk.log, chunk.cut, wanted);
  return decoded.ok() ? decoded : damaged(decoded.error().message());
}

}  // namespace dunlin::query
