// Deletes what retention has released and what merges have replaced.
#include <algorithm>

#include "common/base/telemetry/log.h"
#include "common/series/point_merger.h"
#include "common/series/rollup_codec.h"
#include "common/storage/row_values.h"
#include "gateway/blocks/block_writer.h"

namespace dunlin::gateway::blocks {

namespace {

using storage::Connection;
using storage::loaded;
using storage::Statement;

// Runs `step` in one transaction after the other, until it returns false.
Result<void> repeat(Job& job, const std::function<Result<bool>(Connection&)>& step) {
  for (bool more = true; more;) {
    const auto change = [&](Connection& db) -> Result<std::int64_t> {
      DUNLIN_ASSIGN(more, step(db));
      return 0;
    };
    DUNLIN_TRY(job.change(change, false));
  }
  return {};
}

// Deletes up to `limit` rows of a block from a table, and returns whether more may be left.
Result<bool> delete_some(Connection& db, const std::string& table, std::int64_t block, int limit) {
  DUNLIN_TRY(db.run("DELETE FROM " + table + " WHERE id IN (SELECT id FROM " + table +
                        " WHERE block = ?1 LIMIT ?2)",
                    block, limit));
  return sqlite3_changes(db.raw()) == limit;
}

// Returns the summary of a chunk without the points that later ones replace, or no bytes if the
// chunk is damaged.
Result<Bytes> hours_of(Job& job, PartReader& parts, query::PointMerger& points,
                       const query::ChunkIndex::Chunk& chunk) {
  query::SegmentRows rows;
  const Result<ByteView> bytes = parts.read(job.db, chunk.part, chunk.start, chunk.size);
  if (!bytes.ok() || !decode_fields(job.log, *bytes, rows).ok()) return Bytes();
  // Damage to other readings must not cost the summary, or stop retention.
  const Result<bool> merged = chunk.shape->has_points() ? points.merge(chunk, rows) : false;
  if (!merged.ok() && merged.error().code != Errc::corrupt) return merged.error();
  return query::encode_hours(rows);
}

Result<void> write_note(Job& job, const query::Corrector::Note& note) {
  return repeat(job, [&note](Connection& db) -> Result<bool> {
    DUNLIN_TRY(db.run("REPLACE INTO meta VALUES (?1, ?2)", note.first, note.second));
    return false;
  });
}

// Returns the summary of a chunk's corrected values. Tags and names stay as they were written.
Result<Bytes> corrected_hours(query::ChunkIndex& index, const query::ChunkIndex::Chunk& chunk) {
  query::SegmentRows rows;
  DUNLIN_TRY(index.decode(chunk, {.stream = {}, .columns = {}, .entries = true}, rows));
  const Bytes hours = query::encode_hours(rows);
  const std::vector<Field>& fields = chunk.shape->fields;
  const auto is_value = [&fields](std::size_t field, UtcMicros, const query::Totals&) {
    return field < fields.size() && fields[field].type != FieldType::tag;
  };
  return hours.empty() ? hours : query::filter_hours(hours, is_value);
}

// Makes the summaries of a block follow the corrections, while its readings can still tell how.
Result<void> correct_hours(Job& job, std::int64_t block, const query::Catalog& corrected) {
  const query::Catalog::Log* const log = corrected.find(job.log.log);
  if (log == nullptr || !log->corrected) return {};
  std::vector<std::pair<std::int64_t, Bytes>> fresh;
  query::Corrector::Note note;
  {
    // The statement keeps the snapshot.
    DUNLIN_ASSIGN(
        Statement select,
        job.db.prepare("SELECT first, last, time_min, time_max FROM log_blocks WHERE id = ?1 AND"
                       " EXISTS (SELECT 1 FROM log_chunks WHERE block = ?1 AND part <> 0)",
                       block));
    DUNLIN_ASSIGN(const bool found, select.step());
    if (!found) return {};
    note = query::Corrector::note_block(block, *log, select.integer(2), select.integer(3));
    query::ChunkIndex index(job.db);
    DUNLIN_TRY(index.start(
        corrected,
        {.wanted = {}, .logs = [log](const auto& each) { return &each == log; }, .tags = {}}));
    const Interval entries{loaded(select.integer(0)),
                           std::min(loaded(select.integer(1)), log->last)};
    DUNLIN_ASSIGN(const auto chunks, index.chunks({index.find(log->id), block, entries,
                                                   select.integer(2), select.integer(3), true}));
    for (const query::ChunkIndex::Chunk& chunk : chunks) {
      if (!chunk.mixed || chunk.series == storage::kUnindexed) continue;
      Result<Bytes> hours = corrected_hours(index, chunk);
      if (!hours.ok() && hours.error().code != Errc::corrupt) return hours.error();
      fresh.emplace_back(chunk.id, hours.ok() ? *std::move(hours) : Bytes());
    }
  }
  if (note.second.empty() && fresh.empty()) return {};
  // One transaction, so that a summary never follows a correction without the note.
  return repeat(job, [&](Connection& db) -> Result<bool> {
    DUNLIN_ASSIGN(Statement update, db.prepare("UPDATE log_chunks SET hours = ?2 WHERE id = ?1"));
    for (const auto& [id, hours] : fresh) DUNLIN_TRY(update.run(id, hours));
    DUNLIN_TRY(db.run("REPLACE INTO meta VALUES (?1, ?2)", note.first, note.second));
    return false;
  });
}

// Gives each chunk a complete summary. Until now, it may have had none, one without sequences, or
// one with points that have been replaced since.
Result<void> add_hours(Job& job, std::int64_t block) {
  PartReader parts;
  for (std::pair<std::int64_t, std::int64_t> after{1, 0};;) {
    std::vector<std::pair<std::int64_t, Bytes>> fresh;
    const auto before = after;
    {
      // The statement keeps the snapshot in which the merger works.
      query::PointMerger points(job.db, job.catalog, {});
      DUNLIN_ASSIGN(Statement select,
                    job.db.prepare("SELECT id, series, time_min, time_max, part, start, size,"
                                   " definition, length(hours) FROM log_chunks WHERE block = ?1"
                                   " AND series >= ?2 AND (series > ?2 OR id > ?3) AND part <> 0"
                                   " ORDER BY series, id LIMIT 256",
                                   block, after.first, after.second));
      DUNLIN_FOR_EACH_ROW(select) {
        after = {select.integer(1), select.integer(0)};
        const auto shape = job.log.definitions->find(loaded(select.integer(7)));
        if (shape == job.log.definitions->end()) continue;
        const query::ChunkIndex::Chunk chunk{.log = &job.log,
                                             .shape = shape->second,
                                             .id = select.integer(0),
                                             .series = select.integer(1),
                                             .time_min = select.integer(2),
                                             .time_max = select.integer(3),
                                             .released = true,
                                             .part = select.integer(4),
                                             .start = select.integer(5),
                                             .size = select.integer(6),
                                             .definition = shape->first};
        DUNLIN_ASSIGN(Bytes hours, hours_of(job, parts, points, chunk));
        // A damaged chunk keeps its summary, unless that is stale.
        if (hours.empty() && select.integer(8) > 0) {
          if (!chunk.shape->has_points()) continue;
          if (const Result<bool> stale = points.has_overlaps(chunk); !stale.ok() || !*stale)
            continue;
        }
        fresh.emplace_back(chunk.id, std::move(hours));
      }
    }
    if (after == before) return {};
    const auto write = [&fresh](Connection& db) -> Result<bool> {
      DUNLIN_ASSIGN(Statement update, db.prepare("UPDATE log_chunks SET hours = ?2 WHERE id = ?1"));
      for (const auto& [id, hours] : fresh) DUNLIN_TRY(update.run(id, hours));
      return false;
    };
    if (!fresh.empty()) DUNLIN_TRY(repeat(job, write));
  }
}

// Removes the newest values that came from the block, for up to 2000 of its series after `after`.
Result<bool> forget_newest(Job& job, Connection& db, std::int64_t block, std::int64_t& after) {
  DUNLIN_ASSIGN(
      Statement select,
      db.prepare("SELECT s.id, s.newest, b.first, b.last, s.last FROM (SELECT DISTINCT series"
                 " FROM log_chunks WHERE block = ?1 AND series > ?2 ORDER BY series"
                 " LIMIT 2000) c CROSS JOIN series_index s ON s.id = c.series"
                 " CROSS JOIN log_blocks b ON b.id = ?1",
                 block, after));
  std::vector<std::pair<std::int64_t, Bytes>> changed;
  const std::int64_t before = after;
  DUNLIN_FOR_EACH_ROW(select) {
    after = std::max(after, select.integer(0));
    Result<std::vector<query::Newest>> values = query::decode_newest(select.blob(1), job.log);
    const auto released = [&select](const query::Newest& value) {
      return value.point.from.seq >= loaded(select.integer(2)) &&
             value.point.from.seq <= loaded(select.integer(3));
    };
    if (!values.ok() || std::erase_if(*values, released) == 0) continue;
    // Later blocks may have values of the same fields with earlier times.
    const bool goes_on = select.integer(4) > select.integer(3);
    changed.emplace_back(select.integer(0), goes_on ? Bytes() : query::encode_newest(*values));
  }
  for (const auto& [id, newest] : changed)
    DUNLIN_TRY(db.run("UPDATE series_index SET newest = ?2 WHERE id = ?1", id, newest));
  return after != before;
}

// Deletes up to 1000 series whose last reading lies before all blocks of the log.
Result<bool> delete_series(Connection& db, std::int64_t log) {
  constexpr int kLimit = 1000;
  DUNLIN_ASSIGN(Statement select, db.prepare(R"sql(
DELETE FROM series_index WHERE id IN (SELECT id FROM series_index WHERE log = ?1 AND last < ifnull(
  (SELECT min(first) FROM log_blocks WHERE log = ?1 AND state < 3), 1 << 62) LIMIT ?2)
RETURNING id, stream, tags)sql",
                                             log, kLimit));
  DUNLIN_ASSIGN(Statement remove,
                db.prepare("DELETE FROM series_tags WHERE key = ?1 AND series = ?2"));
  int deleted = 0;
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const auto keys, storage::keys_of(log, select.text(1), select.text(2)));
    for (const std::int64_t key : keys) DUNLIN_TRY(remove.run(key, select.integer(0)));
    deleted += 1;
  }
  return deleted == kLimit;
}

}  // namespace

Result<void> note_corrections(Job& job, const query::Catalog& corrected) {
  const query::Catalog::Log* const log = corrected.find(job.log.log);
  if (log == nullptr) return {};
  DUNLIN_ASSIGN(const auto note, query::Corrector(job.db, corrected).note_clocks(*log));
  return note ? write_note(job, *note) : Result<void>();
}

Result<void> summarise_block(Job& job, std::int64_t block, const query::Catalog& corrected) {
  std::int64_t after = 0;
  DUNLIN_TRY(repeat(job, [&](Connection& db) { return forget_newest(job, db, block, after); }));
  // On a full disk, the room of the readings matters more than their summaries.
  if (const Result<void> added = add_hours(job, block); !added.ok()) {
    if (added.error().code != Errc::storage_full) return added;
    log::warn("summaries_lost", {{"log", job.log.log.to_string()}});
  }
  // Without this step, queries leave out the hours that corrections touch.
  if (const Result<void> done = correct_hours(job, block, corrected); !done.ok()) {
    const Errc code = done.error().code;
    if (code == Errc::closed || code == Errc::backpressure) return done;
    log::warn("summaries_not_corrected",
              {{"log", job.log.log.to_string()}, {"error", done.error().message()}});
  }
  return repeat(job, [block](Connection& db) -> Result<bool> {
    // Unindexed readings get no summary, so they end here.
    DUNLIN_TRY(db.run("DELETE FROM log_chunks WHERE block = ?1 AND length(hours) = 0", block));
    DUNLIN_TRY(db.run("UPDATE log_chunks SET part = 0 WHERE block = ?1 AND part <> 0", block));
    DUNLIN_ASSIGN(const bool more, delete_some(db, "log_parts", block, 64));
    if (more) return true;
    // A series that ends here stays in the index only for these summaries, so it counts too.
    DUNLIN_TRY(db.run(R"sql(
UPDATE log_blocks AS b SET state = 2, bytes = ?2 + ifnull((
  SELECT sum(length(hours) + ?2 + iif(s.last <= b.last, 2 * ?2 + 2 * length(s.tags), 0))
  FROM log_chunks c CROSS JOIN series_index s ON s.id = c.series WHERE c.block = ?1), 0)
WHERE id = ?1 AND state = 1)sql",
                      block, kChunkRowBytes));
    return false;
  });
}

Result<void> delete_block(Job& job, std::int64_t block) {
  return repeat(job, [&](Connection& db) -> Result<bool> {
    DUNLIN_ASSIGN(bool more, delete_some(db, "log_parts", block, 64));
    if (more) return true;
    DUNLIN_ASSIGN(more, delete_some(db, "log_chunks", block, 10'000));
    if (more) return true;
    // Series can end only with the first block of a log.
    DUNLIN_ASSIGN(Statement earlier,
                  db.prepare("SELECT 1 FROM log_blocks WHERE log = ?1 AND state < 3 AND first <="
                             " (SELECT ifnull(first, 1 << 62) FROM log_blocks WHERE id = ?2)",
                             job.log.id, block));
    DUNLIN_ASSIGN(const bool has_earlier, earlier.step());
    earlier.reset();
    if (!has_earlier) {
      DUNLIN_ASSIGN(more, delete_series(db, job.log.id));
    }
    if (more) return true;
    DUNLIN_TRY(db.run("DELETE FROM meta WHERE key = ?1", query::Corrector::note_key(block)));
    DUNLIN_TRY(db.run("DELETE FROM log_blocks WHERE id = ?1", block));
    return false;
  });
}

}  // namespace dunlin::gateway::blocks
