// Merges neighbouring blocks, so that their chunks grow. The skeletons stay as they are.
#include <algorithm>
#include <numeric>

#include "common/storage/row_values.h"
#include "gateway/blocks/block_writer.h"

namespace dunlin::gateway::blocks {

namespace {

using storage::Connection;
using storage::loaded;
using storage::Statement;

// Rebuilding a segment takes a pass over its block, so a block must not grow without limit.
constexpr std::uint64_t kBlockReadingsMax = 8'000'000;
constexpr std::ptrdiff_t kMergedMin = 8, kMergedMax = 40;
// A block whose chunks have this many readings or bytes on average gains nothing by a merge.
constexpr std::uint64_t kDenseReadings = 3000, kDenseBytes = 64 * 1024;
// Shorter chunks are mostly tags and headers, which a merge saves. So the blocks that go into such
// a merge may be larger than the block that comes out, as far as a size limit of retention allows.
constexpr std::uint64_t kShortChunkBytes = 512, kShortChunksShrink = 16;
constexpr std::size_t kMergeTextBytes = 4 << 20;

// Reads the chunks of one block by series. It holds no statement open, so the WAL can be reused.
class ChunkCursor {
 public:
  struct Row {
    std::int64_t series, id, part, start, size;
  };

  explicit ChunkCursor(const storage::Block& block) : block_(block) {}
  const storage::Block& block() const { return block_; }

  // Returns the next chunk, or null at the end.
  Result<const Row*> peek(Connection& db) {
    if (rows_.empty() && !std::exchange(ended_, true)) {
      DUNLIN_ASSIGN(
          Statement select,
          db.prepare("SELECT series, id, part, start, size FROM log_chunks WHERE block = ?1"
                     " AND series >= ?2 AND (series > ?2 OR id > ?3)"
                     " ORDER BY series, id LIMIT 512",
                     block_.id, last_.series, last_.id));
      DUNLIN_FOR_EACH_ROW(select) {
        last_ = rows_.emplace_back(Row{select.integer(0), select.integer(1), select.integer(2),
                                       select.integer(3), select.integer(4)});
        ended_ = false;
      }
    }
    return rows_.empty() ? nullptr : &rows_.front();
  }
  // Returns the bytes of the next chunk, and moves on.
  Result<ByteView> take(Connection& db) {
    const Row row = rows_.front();
    rows_.pop_front();
    return parts_.read(db, row.part, row.start, row.size);
  }

 private:
  storage::Block block_;
  std::deque<Row> rows_;
  Row last_{};
  bool ended_ = false;
  PartReader parts_;
};

// Returns the blocks to merge. No block may outweigh the others by much, or its readings would be
// written again for every small addition.
Result<std::vector<storage::Block>> choose_blocks(Job& job, bool eagerly) {
  DUNLIN_ASSIGN(Statement select,
                job.db.prepare("SELECT id, first, last, readings, bytes, arrived, began, bytes < "
                               "chunks * ?4 FROM log_blocks"
                               " WHERE log = ?1 AND state < 3 AND state = 0"
                               " AND readings <= chunks * ?2 AND bytes <= max(chunks, 1) * ?3"
                               " ORDER BY first",
                               job.log.id, kDenseReadings, kDenseBytes, kShortChunkBytes));
  std::vector<storage::Block> all;
  std::vector<std::uint64_t> merged_bytes;
  const std::uint64_t retained = job.limits.retained_bytes;
  const std::uint64_t shrink =
      retained == 0 ? kShortChunksShrink
                    : std::clamp<std::uint64_t>(
                          retained / 32 / std::max<std::uint64_t>(job.limits.block_bytes, 1), 1,
                          kShortChunksShrink);
  DUNLIN_FOR_EACH_ROW(select) {
    all.push_back({select.integer(0),
                   {loaded(select.integer(1)), loaded(select.integer(2))},
                   loaded(select.integer(3)),
                   loaded(select.integer(4)),
                   select.integer(5),
                   select.integer(6)});
    merged_bytes.push_back(all.back().bytes / (select.integer(7) != 0 ? shrink : 1));
  }
  for (auto begin = all.begin(); begin != all.end(); ++begin) {
    auto best = begin;
    std::uint64_t readings = 0, bytes = 0, largest = 0;
    for (auto next = begin; next != all.end() && next - begin < kMergedMax; ++next) {
      readings += next->readings;
      bytes += merged_bytes[static_cast<std::size_t>(next - all.begin())];
      largest = std::max(largest, next->readings);
      if (readings > kBlockReadingsMax || bytes > job.limits.block_bytes ||
          job.period_of(next->began) != job.period_of(begin->arrived) ||
          job.period_of(next->arrived) != job.period_of(begin->arrived) ||
          (next != begin && next->entries.first != (next - 1)->entries.last + 1))
        break;
      if (largest * 8 <= readings * (eagerly ? 7 : 2)) best = next + 1;
    }
    if (best - begin >= (eagerly ? 2 : kMergedMin)) return std::vector<storage::Block>(begin, best);
  }
  return std::vector<storage::Block>();
}

// Writes collected readings as chunks, and checks that each chunk reads back the same.
Result<void> flush(Job& job, std::int64_t series, ChunkRows& rows, BlockWriter& writer) {
  std::vector<std::uint32_t> order(rows.times.size());
  std::iota(order.begin(), order.end(), 0U);
  if (!std::ranges::is_sorted(rows.times))
    std::ranges::stable_sort(order, {}, [&rows](std::uint32_t row) { return rows.times[row]; });
  const auto take = [&](NewChunk chunk, std::span<const std::uint32_t> taken) -> Result<void> {
    ChunkRows again(rows.shape);
    DUNLIN_ASSIGN(const ChunkReader reader, ChunkReader::open(chunk.bytes));
    DUNLIN_TRY(again.add_chunk(reader, {0, kSeqMax}));
    if (!rows.equal(taken, again)) return {Errc::malformed, "a merged chunk does not read back"};
    return writer.add(std::move(chunk));
  };
  DUNLIN_TRY(make_chunks(job.log, series, rows, order, take));
  rows = ChunkRows(rows.shape);
  return {};
}

Result<void> merge_series(Job& job, std::int64_t series, std::vector<ChunkCursor>& cursors,
                          BlockWriter& writer) {
  std::map<ChunkShape, ChunkRows> collected;
  const auto flush_all = [&]() -> Result<void> {
    for (auto& [shape, rows] : collected) DUNLIN_TRY(flush(job, series, rows, writer));
    collected.clear();
    return {};
  };
  for (ChunkCursor& cursor : cursors) {
    while (true) {
      DUNLIN_ASSIGN(const ChunkCursor::Row* const row, cursor.peek(job.db));
      if (row == nullptr || row->series != series) break;
      DUNLIN_ASSIGN(const ByteView bytes, cursor.take(job.db));
      DUNLIN_ASSIGN(const ChunkReader chunk, ChunkReader::open(bytes));
      if (collected.size() == 16 && !collected.contains(chunk.shape())) DUNLIN_TRY(flush_all());
      ChunkRows& rows = collected.try_emplace(chunk.shape(), chunk.shape()).first->second;
      if (rows.times.size() + chunk.rows() > 8 * chunk_rows_max(rows.shape) ||
          rows.text_bytes > kMergeTextBytes)
        DUNLIN_TRY(flush(job, series, rows, writer));
      DUNLIN_TRY(rows.add_chunk(chunk, cursor.block().entries));
    }
  }
  return flush_all();
}

// Passes the readings of the blocks' `entries` to a writer.
Result<void> copy_readings(Job& job, const std::vector<storage::Block>& merged,
                           BlockWriter& writer) {
  std::vector<ChunkCursor> cursors(merged.begin(), merged.end());
  while (true) {
    std::optional<std::int64_t> series;
    for (ChunkCursor& cursor : cursors) {
      DUNLIN_ASSIGN(const ChunkCursor::Row* const row, cursor.peek(job.db));
      if (row != nullptr) series = std::min(series.value_or(row->series), row->series);
    }
    if (!series) break;
    DUNLIN_TRY(merge_series(job, *series, cursors, writer));
  }
  std::uint64_t readings = 0;
  for (const storage::Block& block : merged) readings += block.readings;
  if (writer.readings() != readings) return {Errc::corrupt, "a block lacks some of its chunks"};
  return {};
}

}  // namespace

Result<void> split_block(Job& job, const storage::Block& block,
                         const std::vector<storage::Block>& pieces) {
  std::vector<std::int64_t> written;
  std::int64_t growth = -storage::stored(block.bytes);
  for (storage::Block piece : pieces) {
    piece.id = block.id;
    BlockWriter writer(job);
    DUNLIN_TRY(copy_readings(job, {piece}, writer));
    DUNLIN_TRY(writer.publish(storage::BlockState::unused, piece,
                              [](Connection&) -> Result<std::int64_t> { return 0; }));
    written.push_back(writer.id());
    growth += writer.bytes();
  }
  const auto replace = [&](Connection& db) -> Result<std::int64_t> {
    DUNLIN_TRY(db.run("UPDATE log_blocks SET state = 3 WHERE id = ?1 AND state = 0", block.id));
    if (sqlite3_changes(db.raw()) != 1) return log_changed();
    for (const std::int64_t id : written)
      DUNLIN_TRY(db.run("UPDATE log_blocks SET state = 0 WHERE id = ?1", id));
    return growth;
  };
  return job.change(replace, false);
}

Result<bool> merge_blocks(Job& job, bool eagerly) {
  DUNLIN_ASSIGN(const std::vector<storage::Block> merged, choose_blocks(job, eagerly));
  if (merged.empty()) return false;
  BlockWriter writer(job);
  DUNLIN_TRY(copy_readings(job, merged, writer));
  const auto replace = [&merged](Connection& db) -> Result<std::int64_t> {
    std::int64_t growth = 0;
    for (const storage::Block& block : merged) {
      DUNLIN_TRY(db.run("UPDATE log_blocks SET state = 3 WHERE id = ?1 AND state = 0", block.id));
      if (sqlite3_changes(db.raw()) != 1) return log_changed();
      growth -= storage::stored(block.bytes);
    }
    return growth;
  };
  const storage::Block place{
      .entries = {merged.front().entries.first, merged.back().entries.last},
      .arrived = std::ranges::max_element(merged, {}, &storage::Block::arrived)->arrived,
      .began = std::ranges::min_element(merged, {}, &storage::Block::began)->began};
  DUNLIN_TRY(writer.publish(storage::BlockState::live, place, replace));
  return true;
}

}  // namespace dunlin::gateway::blocks
