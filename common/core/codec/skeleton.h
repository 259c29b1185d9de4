#pragma once

#include <map>

#include "common/core/codec/chunk.h"
#include "common/core/codec/segment_codec.h"

// A skeleton is what remains of a segment when its readings have moved into chunks: the header, the
// signature, the entries' clocks, and the order of the readings. It is encoded like a segment.
// Together with the chunks it gives the signed entries again, bit for bit.
//
// The order is stored as its difference from the natural order, which is by time, then by the order
// of the chunks and within them. Most entries have no difference.
namespace dunlin {

// Replaces the readings of an operation with their skeleton. `places` has, for each reading, its
// place in the natural order among the entry's readings of the same shape, minus its actual place.
void strip_readings(Samples& op, std::span<const std::int64_t> places);

// Encodes entries with the header and signature of another segment. Returns `too_large` above the
// limits of a segment. Does not hash the entries.
Result<Bytes> encode_like(const SegmentHeader& header, std::span<const Entry> entries);

// Rebuilds segments of one block. Add their skeletons, then all chunks of the block in their order,
// and then take each segment. Errors: `malformed` or `truncated` if the parts do not fit together.
class Rebuilder {
 public:
  // Skeletons may come in any order.
  Result<void> add_skeleton(ByteView skeleton);
  // Returns whether the segments so far need about 10 MB. Add no more skeletons then.
  bool full() const;
  Result<void> add_chunk(ByteView chunk);
  // Returns the entries of the segment that begins with `first`. Call it once for each segment.
  Result<std::vector<Entry>> take(Seq first);

 private:
  struct Readings {
    explicit Readings(const ChunkShape& shape) : rows(shape) {}
    ChunkRows rows;
    bool sorted = false;
  };
  Result<void> fill(Entry& entry);

  std::map<Seq, std::vector<Entry>> segments_;
  std::uint64_t cells_ = 0;
  std::map<ChunkShape, Readings> readings_;
};

}  // namespace dunlin
