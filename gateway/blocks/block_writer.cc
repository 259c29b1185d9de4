#include "gateway/blocks/block_writer.h"

#include <algorithm>

#include "common/storage/row_values.h"

namespace dunlin::gateway::blocks {

namespace {

using storage::Connection;
using storage::Statement;

// Chunks share rows of about this size, because SQLite wastes up to half a page on each row.
constexpr std::size_t kPartBytes = 64 * 1024;
constexpr std::size_t kChunkBytesMax = 256 * 1024;
constexpr std::size_t kTransactionSeries = 2000;
// A chunk with fewer readings an hour gets its summary only when its readings are deleted.
constexpr std::uint64_t kSummarisedPerHour = 16;

// Fills in the times of a chunk, and its summary if that is much smaller than the chunk.
Result<void> describe(const query::Catalog::Log& log, const ChunkRows& rows,
                      std::span<const std::uint32_t> order, NewChunk& chunk) {
  const std::optional<std::uint64_t> boot = rows.shape.boot;
  const bool timed = !boot || log.boots->contains(*boot);
  const UtcMicros started = boot && timed ? log.boots->at(*boot) : 0;
  if (!timed || __builtin_add_overflow(rows.times[order.front()], started, &chunk.time_min) ||
      __builtin_add_overflow(rows.times[order.back()], started, &chunk.time_max)) {
    chunk.time_min = std::numeric_limits<UtcMicros>::min();
    chunk.time_max = std::numeric_limits<UtcMicros>::max();
  }
  const std::uint64_t span = storage::loaded(chunk.time_max) - storage::loaded(chunk.time_min);
  const std::uint64_t hours = span / query::kHourMicros + 8;
  if (chunk.series == storage::kUnindexed || hours * kSummarisedPerHour > chunk.readings) return {};
  query::SegmentRows decoded;
  DUNLIN_TRY(decode_fields(log, chunk.bytes, decoded));
  // Queries decode a chunk in which points replace each other.
  if (decoded.repeats_times() && decoded.parts().front().columns->shape->has_points()) return {};
  chunk.hours = query::encode_hours(decoded, query::Sequenced::counters);
  return {};
}

}  // namespace

std::size_t chunk_rows_max(const ChunkShape& shape) {
  constexpr std::uint64_t kCellsMax = 64 * 1024;
  return std::min(kChunkRowsMax, static_cast<std::size_t>(kCellsMax / (shape.fields + 1)));
}

Result<void> make_chunks(const query::Catalog::Log& log, std::int64_t series, const ChunkRows& rows,
                         std::span<const std::uint32_t> order, const TakeChunk& take) {
  const std::size_t rows_max = chunk_rows_max(rows.shape);
  for (std::size_t left = (order.size() + rows_max - 1) / rows_max; !order.empty();) {
    const std::span<const std::uint32_t> some = order.first((order.size() + left - 1) / left);
    NewChunk chunk{.series = series,
                   .definition = rows.shape.stream,
                   .readings = some.size(),
                   .bytes = rows.encode(some)};
    if (chunk.bytes.size() > kChunkBytesMax && some.size() > 1) {
      left *= 2;
      continue;
    }
    for (const std::uint32_t row : some)
      chunk.last = std::max(chunk.last, storage::loaded(rows.entries[row]));
    DUNLIN_TRY(describe(log, rows, some, chunk));
    DUNLIN_TRY(take(std::move(chunk), some));
    order = order.subspan(some.size());
    left -= 1;
  }
  return {};
}

Result<void> decode_fields(const query::Catalog::Log& log, ByteView chunk, query::SegmentRows& out,
                           std::optional<Seq> cut) {
  return out.decode_chunk(Bytes(chunk.begin(), chunk.end()), log, cut,
                          {.stream = {}, .columns = {}, .entries = true, .no_tags = true});
}

// ---- the index of series ----

Result<SeriesFinder> SeriesFinder::open(Job& job) {
  SeriesFinder finder;
  finder.log_ = job.log.id;
  DUNLIN_ASSIGN(finder.last_id_,
                job.db.query_integer("SELECT ifnull(max(seq), 0) FROM"
                                     " sqlite_sequence WHERE name = 'series_index'"));
  DUNLIN_ASSIGN(finder.select_,
                job.db.prepare("SELECT s.id, s.last, s.time_max, s.newest FROM series_tags t"
                               " CROSS JOIN series_index s ON s.id = t.series WHERE t.key = ?1"
                               " AND s.log = ?2 AND s.stream = ?3 AND s.tags = ?4"));
  return finder;
}

Result<std::optional<IndexedSeries>> SeriesFinder::find(std::string_view stream,
                                                        const std::string& tags) {
  select_.with(storage::series_key(log_, stream, tags), log_, stream, tags);
  DUNLIN_ASSIGN(const bool found, select_.step());
  if (!found) return {std::nullopt};
  const ByteView newest = select_.blob(3);
  IndexedSeries series{select_.integer(0),
                       false,
                       stream,
                       tags,
                       storage::loaded(select_.integer(1)),
                       select_.integer(2),
                       Bytes(newest.begin(), newest.end())};
  select_.reset();
  return std::optional(std::move(series));
}

IndexedSeries SeriesFinder::make(std::string_view stream, std::string tags) {
  return {.id = ++last_id_,
          .is_new = true,
          .stream = stream,
          .tags = std::move(tags),
          .newest = query::encode_newest({})};
}

Result<void> write_series(Job& job, const std::deque<IndexedSeries>& all) {
  for (std::size_t begin = 0; begin < all.size(); begin += kTransactionSeries) {
    const auto write = [&](Connection& db) -> Result<std::int64_t> {
      DUNLIN_ASSIGN(Statement insert,
                    db.prepare("INSERT INTO series_index(id, last, time_max, newest, log, stream,"
                               " tags, checksum) VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)"));
      DUNLIN_ASSIGN(Statement update,
                    db.prepare("UPDATE series_index SET last = ?2,"
                               " time_max = ?3, newest = ?4, checksum = ?5 WHERE id = ?1"));
      DUNLIN_ASSIGN(Statement tag, db.prepare("INSERT OR IGNORE INTO series_tags VALUES(?1, ?2)"));
      for (std::size_t i = begin; i < std::min(begin + kTransactionSeries, all.size()); ++i) {
        const IndexedSeries& series = all[i];
        const std::int64_t checksum =
            storage::checksum_of({series.id, storage::stored(series.last), series.time_max,
                                  storage::series_key(job.log.id, series.stream, series.tags)});
        if (!series.is_new) {
          DUNLIN_TRY(update.run(series.id, series.last, series.time_max, series.newest, checksum));
          continue;
        }
        DUNLIN_TRY(insert.run(series.id, series.last, series.time_max, series.newest, job.log.id,
                              series.stream, series.tags, checksum));
        DUNLIN_ASSIGN(const auto keys, storage::keys_of(job.log.id, series.stream, series.tags));
        for (const std::int64_t key : keys) DUNLIN_TRY(tag.run(key, series.id));
      }
      return 0;
    };
    DUNLIN_TRY(job.change(write, true));
  }
  return {};
}

// ---- blocks ----

Result<ByteView> PartReader::read(Connection& db, std::int64_t part, std::int64_t start,
                                  std::int64_t size) {
  if (part != id_) {
    DUNLIN_ASSIGN(Statement select, db.prepare("SELECT body FROM log_parts WHERE id = ?1", part));
    DUNLIN_ASSIGN(const bool found, select.step());
    DUNLIN_ASSIGN(const ByteView bytes, storage::checked(found ? select.blob(0) : ByteView()));
    part_.assign(bytes.begin(), bytes.end());
    id_ = part;
  }
  if (start < 0 || size < 0 || size > std::ssize(part_) - start)
    return {Errc::corrupt, "a chunk lies beyond its part"};
  return ByteView(part_).subspan(static_cast<std::size_t>(start), static_cast<std::size_t>(size));
}

Result<void> BlockWriter::add(NewChunk chunk) {
  time_min_ = std::min(time_min_, chunk.time_min);
  time_max_ = std::max(time_max_, chunk.time_max);
  readings_ += chunk.readings;
  unindexed_ += chunk.series == storage::kUnindexed ? chunk.readings : 0;
  chunks_ += 1;
  const std::int64_t bytes = kChunkRowBytes + std::ssize(chunk.bytes) + std::ssize(chunk.hours);
  bytes_ += bytes;
  waiting_bytes_ += bytes;
  waiting_.push_back(std::move(chunk));
  if (waiting_bytes_ < job_.limits.transaction_bytes) return {};
  const auto change = [this](Connection& db) -> Result<std::int64_t> {
    DUNLIN_TRY(write(db));
    return 0;
  };
  return job_.change(change, true);
}

Result<void> BlockWriter::write(Connection& db) {
  if (id_ == 0) {
    DUNLIN_TRY(db.run("INSERT INTO log_blocks(log, state) VALUES(?1, 3)", job_.log.id));
    id_ = sqlite3_last_insert_rowid(db.raw());
  }
  DUNLIN_ASSIGN(Statement insert_part,
                db.prepare("INSERT INTO log_parts(block, body) VALUES(?1, ?2)"));
  DUNLIN_ASSIGN(Statement insert_chunk,
                db.prepare("INSERT INTO log_chunks(block, series, definition, time_min, time_max,"
                           " last, readings, part, start, size, hours, checksum)"
                           " VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)"));
  for (std::size_t begin = 0, end = 0; begin < waiting_.size(); begin = end) {
    Bytes part;
    std::vector<std::size_t> starts;
    for (; end < waiting_.size() && part.size() < kPartBytes; ++end) {
      const Bytes& bytes = waiting_[end].bytes;
      if (!bytes.empty()) append_varint(part, bytes.size());
      starts.push_back(part.size());
      part.insert(part.end(), bytes.begin(), bytes.end());
    }
    std::int64_t part_id = 0;
    if (!part.empty()) {
      storage::append_checksum(part);
      DUNLIN_TRY(insert_part.run(id_, part));
      part_id = sqlite3_last_insert_rowid(db.raw());
    }
    for (std::size_t i = begin; i < end; ++i) {
      const NewChunk& c = waiting_[i];
      const std::int64_t checksum =
          storage::checksum_of({id_, c.series, storage::stored(c.definition), c.time_min,
                                c.time_max, storage::stored(c.last), storage::stored(c.readings),
                                storage::stored(starts[i - begin]), std::ssize(c.bytes)});
      DUNLIN_TRY(insert_chunk.run(id_, c.series, c.definition, c.time_min, c.time_max, c.last,
                                  c.readings, part_id, starts[i - begin], c.bytes.size(), c.hours,
                                  checksum));
    }
  }
  waiting_.clear();
  waiting_bytes_ = 0;
  return db.run("UPDATE log_blocks SET bytes = ?2 WHERE id = ?1", id_, bytes_);
}

Result<void> BlockWriter::publish(storage::BlockState state, const storage::Block& place,
                                  const storage::LogStore::BlockChange& replace) {
  const auto change = [&](Connection& db) -> Result<std::int64_t> {
    DUNLIN_ASSIGN(const std::int64_t growth, replace(db));
    DUNLIN_TRY(write(db));
    DUNLIN_TRY(db.run(
        "UPDATE log_blocks SET state = ?2, first = ?3, last = ?4, time_min = ?5, time_max = ?6,"
        " readings = ?7, unindexed = ?8, chunks = ?9, began = ?10, arrived = ?11 WHERE id = ?1",
        id_, state, place.entries.first, place.entries.last, time_min_, time_max_, readings_,
        unindexed_, chunks_, place.began, place.arrived));
    return growth + (state == storage::BlockState::live ? bytes_ : 0);
  };
  return job_.change(change, true);
}

}  // namespace dunlin::gateway::blocks
