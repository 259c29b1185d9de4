#pragma once

#include <span>

#include "common/series/rollup_codec.h"
#include "gateway/blocks/job.h"

namespace dunlin::gateway::blocks {

// The bytes that we count for a row of `log_chunks`, without its summary.
inline constexpr std::int64_t kChunkRowBytes = 50;

struct NewChunk {
  std::int64_t series = 0;
  std::uint64_t definition = 0;
  UtcMicros time_min = 0, time_max = 0;
  Seq last = 0;
  std::uint64_t readings = 0;
  Bytes bytes = {}, hours = {};  // a chunk without `bytes` is only a summary
};

// Returns the most readings of a shape that one chunk may have.
std::size_t chunk_rows_max(const ChunkShape& shape);

// Encodes readings of one series as one or more chunks, and passes each to `take` together with its
// readings. `order` lists the readings by time.
using TakeChunk = std::function<Result<void>(NewChunk, std::span<const std::uint32_t> readings)>;
Result<void> make_chunks(const query::Catalog::Log& log, std::int64_t series, const ChunkRows& rows,
                         std::span<const std::uint32_t> order, const TakeChunk& take);

// Decodes the times and fields of a chunk, but not its tags.
Result<void> decode_fields(const query::Catalog::Log& log, ByteView chunk, query::SegmentRows& out,
                           std::optional<Seq> cut = {});

// A row of `series_index`.
struct IndexedSeries {
  std::int64_t id = 0;
  bool is_new = false;
  std::string_view stream;
  std::string tags;
  Seq last = 0;
  UtcMicros time_max = std::numeric_limits<UtcMicros>::min();
  Bytes newest = {};
};

// Finds series in the index, and gives ids to new ones. Only one may exist at a time.
class SeriesFinder {
 public:
  static Result<SeriesFinder> open(Job& job);
  // Returns the series, or nothing if the index does not have it.
  Result<std::optional<IndexedSeries>> find(std::string_view stream, const std::string& tags);
  IndexedSeries make(std::string_view stream, std::string tags);

 private:
  std::int64_t log_ = 0, last_id_ = 0;
  storage::Statement select_;
};

// Adds or updates series in the index.
Result<void> write_series(Job& job, const std::deque<IndexedSeries>& all);

// Reads the chunks of blocks, and verifies the checksums of their parts.
class PartReader {
 public:
  // The result is valid until the next call.
  Result<ByteView> read(storage::Connection& db, std::int64_t part, std::int64_t start,
                        std::int64_t size);

 private:
  std::int64_t id_ = 0;
  Bytes part_;
};

// Writes one block, in several transactions. Nothing sees the block until publish().
class BlockWriter {
 public:
  explicit BlockWriter(Job& job) : job_(job) {}

  // Chunks must come in the order of their series.
  Result<void> add(NewChunk chunk);
  std::uint64_t readings() const { return readings_; }
  std::int64_t id() const { return id_; }  // valid after publish()
  std::int64_t bytes() const { return bytes_; }
  // Makes the block visible, with the entries and segment ids of `place`. `replace` runs in the
  // same transaction, and removes what the block replaces. It returns by how many bytes the log has
  // grown through that.
  Result<void> publish(storage::BlockState state, const storage::Block& place,
                       const storage::LogStore::BlockChange& replace);

 private:
  Result<void> write(storage::Connection& db);

  Job& job_;
  std::int64_t id_ = 0;
  std::vector<NewChunk> waiting_;
  std::int64_t waiting_bytes_ = 0;
  UtcMicros time_min_ = std::numeric_limits<UtcMicros>::max();
  UtcMicros time_max_ = std::numeric_limits<UtcMicros>::min();
  std::uint64_t readings_ = 0, unindexed_ = 0, chunks_ = 0;
  std::int64_t bytes_ = 0;
};

}  // namespace dunlin::gateway::blocks
