#pragma once

#include "common/series/follow/follower.h"
#include "common/series/scan/segment_rows.h"
#include "common/storage/history/history.h"

// Reads a gateway's history by entry, for Follower (docs/internals/history.md, "Sinks"). Call the
// functions within a read transaction. Errors are those of storage::History.
namespace dunlin::series {

// Returns those of some entries whose ranges lack readings because of a gap, in ascending order.
Result<std::vector<IncompleteEntries>> find_incomplete(const storage::History& history,
                                                       const FollowedLog& log,
                                                       const IntervalSet& entries);

// The readings of some entries of one log, sorted by entry. A chunk has readings of thousands of
// entries, so one pass over the chunks rebuilds as many entries as fit into memory.
class RebuiltEntries : public std::enable_shared_from_this<RebuiltEntries> {
 public:
  // Rebuilds the first of the `wanted` entries, which history must cover.
  static Result<std::shared_ptr<const RebuiltEntries>> load(const storage::History& history,
                                                            const FollowedLog& log,
                                                            IntervalSet wanted,
                                                            std::size_t bytes_max);

  bool has(const FollowedLog& log, Seq seq) const {
    return log.id == log_ && entries_.contains(seq);
  }
  // Returns the first of some entries, about as many as a segment has. has() must hold for them.
  FollowedSegment segment(Interval within) const;
  std::span<const SegmentRows::Picked> readings(Interval entries) const;
  std::vector<Entry> entries(Interval entries) const;  // leaves out those without readings

 private:
  // Returns false if the readings need more memory.
  Result<bool> read_chunks(const storage::History& history, const FollowedLog& log,
                           std::size_t bytes_max);
  std::size_t add(const ChunkRows& chunk);  // returns the memory that this takes

  std::int64_t log_ = 0;
  IntervalSet entries_;
  std::vector<storage::EntryRange> ranges_;
  storage::EntryClocks clocks_;
  std::vector<IncompleteEntries> incomplete_;
  std::map<ChunkShape, ChunkRows> rows_;
  std::vector<SegmentRows::Picked> order_;
};

// Returns the clock of an entry, or nothing if `clocks` begin later.
std::optional<Hlc> clock_in(const storage::EntryClocks& clocks, Seq seq);

}  // namespace dunlin::series
