#pragma once

#include "common/series/chunk_index.h"
#include "common/storage/blocks.h"

namespace dunlin::query {

// Returns whether a segment's column `streams` may contain any of a log's wanted definitions.
Result<bool> has_stream(ByteView streams, const ChunkIndex::Log& log);

// The location of one reading within a decoded segment or chunk.
struct ReadingPlace {
  const Catalog::Log* log = nullptr;
  std::int64_t source = 0;  // the id of the segment, or minus the id of the chunk
  const SegmentRows::Part* part = nullptr;
  std::size_t at = 0;  // the reading's index in the decoded columns
};

// Loads and decodes stored segments, also packed ones.
class SegmentLoader {
 public:
  explicit SegmentLoader(storage::Connection& db) : db_(&db) {}
  Result<void> load(std::int64_t id, const Catalog::Log& log, Interval entries,
                    const WantedFields& wanted, SegmentRows& out);

 private:
  storage::Connection* db_;
  storage::Statement select_;
  storage::Unpacker unpacker_;
};

// Iterates over stored readings, one log at a time. A log's chunks come first, by block and series,
// and then its head segments in the order of their entries. Skips by their metadata those that
// cannot match.
//
// Segments of a log may overlap each other and blocks. An entry that occurs in several is returned
// only once: from a block, or else from the segment that starts earliest.
class SegmentScan {
 public:
  // `decoded` counts decoded segments and chunks. Both arguments must outlive the scan.
  SegmentScan(storage::Connection& db, std::uint64_t& decoded)
      : db_(&db), decoded_(&decoded), index_(db), loader_(db) {}

  // Says whether a log's readings up to a time are of no more use.
  using Enough = std::function<bool(const ChunkIndex::Log& log, UtcMicros up_to)>;
  // Starts or restarts the scan. `catalog` must outlive it. With `enough`, head segments come
  // newest first until it returns true, and entries may come twice.
  Result<void> start(const Catalog& catalog, ScanFilter filter, Enough enough = {});
  // Moves to the next batch of readings (a SegmentRows::Part) that may match the filter. Returns
  // false at the end. Returns `corrupt`, which ends the scan, when readings cannot be decoded.
  Result<bool> next();
  void skip_log();  // makes next() go on with the next log
  ChunkIndex& index() { return index_; }

  // Call these only after next() returned true. References are valid until the next call of next().
  const Catalog::Log& log() const { return *log_->log; }
  const SegmentRows::Part& part() const { return rows_.parts()[next_part_ - 1]; }
  std::int64_t source() const { return source_; }  // as in ReadingPlace
  // Joins the current batch of readings with the batches that directly follow it in the decoded
  // columns, and returns their end index. Part::seq_at() then needs `wanted.entries`.
  std::size_t take_adjacent();

 private:
  bool matches(const SegmentRows::Part& part) const;
  bool next_part();
  Result<void> prepare();
  Result<bool> next_log();
  Result<bool> next_chunk();
  Result<bool> next_segment();

  storage::Connection* db_;
  std::uint64_t* decoded_;
  ChunkIndex index_;
  SegmentLoader loader_;
  Enough enough_;
  storage::Statement segments_;

  std::size_t next_log_ = 0;
  const ChunkIndex::Log* log_ = nullptr;
  std::vector<ChunkIndex::Block> blocks_;  // those still to read; back() is next
  std::vector<ChunkIndex::Chunk> chunks_;  // the same
  Seq seen_ = 0;                           // highest entry of the log's scanned segments

  std::int64_t source_ = 0;  // what `rows_` holds, which later scans may reuse
  SegmentRows rows_;
  IntervalSet skipped_;  // the entries of a segment that blocks or other segments supply
  std::size_t next_part_ = 0;
};

}  // namespace dunlin::query
