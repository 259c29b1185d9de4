#pragma once

#include "common/series/scan/chunk_index.h"

namespace dunlin::series {

// The location of one reading within a decoded segment or chunk.
struct ReadingPlace {
  const Catalog::Log* log = nullptr;
  std::int64_t source = 0;  // the id of the segment, or minus the id of the chunk
  const SegmentRows::Part* part = nullptr;
  std::size_t at = 0;  // the reading's index in the decoded columns
};

// Iterates over stored readings, one node at a time. Its chunks come first, by series and time, and
// then the head segments of each log in the order of their entries. Skips by their metadata those
// that cannot match.
//
// Segments of a log may overlap each other and history. An entry that occurs in several is returned
// only once: from history, or else from the segment that starts earliest.
//
// With ScanFilter::only_unindexed, the head of a log may come as one source (head_cache.h). Its
// batches then span entries, and its id does not name the same readings in another scan.
class SegmentScan {
 public:
  // `snapshot` must outlive the scan.
  explicit SegmentScan(Snapshot& snapshot) : index_(snapshot) {}

  // Says whether a log's readings up to a time are of no more use.
  using Enough = std::function<bool(ChunkIndex::Log& log, UtcMicros up_to)>;
  // Starts or restarts the scan. With `enough`, head segments come
  // newest first until it returns true, and entries may come twice.
  Result<void> start(ScanFilter filter, Enough enough = {});
  // Moves to the next batch of readings (a SegmentRows::Part) that may match the filter. Returns
  // false at the end. Returns `corrupt`, which ends the scan, when readings cannot be decoded.
  Result<bool> next();
  // Makes the scan leave the head of a log once it can have only series for which this is true.
  using Unwanted = std::function<bool(const Catalog::Log& log, std::string_view tags)>;
  void skip_series(Unwanted unwanted) { unwanted_ = std::move(unwanted); }
  // Lets the caller see each chunk before it is read, and return the fields to decode, or null to
  // skip it. A restarted scan does not ask again for the chunk that it still holds.
  using Look = std::function<Result<const WantedFields*>(const Chunk&)>;
  void look_at_chunks(Look look) { look_ = std::move(look); }
  void skip_log();  // makes next() skip the node's chunks and this log's head
  ChunkIndex& index() { return index_; }

  // Call these only after next() returned true. References are valid until the next call of next().
  const Catalog::Log& log() const { return *source_log_; }
  const SegmentRows::Part& part() const { return rows_.parts()[next_part_ - 1]; }
  std::int64_t source() const { return source_; }  // as in ReadingPlace
  // Joins the current batch of readings with the batches that directly follow it in the decoded
  // columns, and returns their end index. Part::seq_at() then needs `wanted.entries`.
  std::size_t take_adjacent();

 private:
  bool matches(const SegmentRows::Part& part) const;
  bool next_part();
  bool needs_head();
  Result<void> prepare();
  Result<bool> next_log();
  Result<bool> next_chunk();
  Result<bool> next_segment();
  Result<bool> joins_head();
  Result<bool> read_joined_head();

  ChunkIndex index_;
  Enough enough_;
  Unwanted unwanted_;
  Look look_;
  storage::Statement segments_;
  bool for_boots_ = false;  // that statement suits a log with provisional times

  std::size_t next_log_ = 0;
  ChunkIndex::Log* log_ = nullptr;
  std::vector<StoredSeries> series_;  // those of later logs; back() is next
  std::optional<ChunkQueue> queue_;
  std::vector<Chunk> chunks_;  // those still to read; back() is next
  Seq seen_ = 0;               // highest entry of the log's scanned segments

  std::int64_t source_ = 0;  // what `rows_` holds, which later scans may reuse
  const Catalog::Log* source_log_ = nullptr;
  SegmentRows rows_;
  IntervalSet skipped_;  // the entries of a segment that history or other segments supply
  std::size_t next_part_ = 0;
};

}  // namespace dunlin::series
