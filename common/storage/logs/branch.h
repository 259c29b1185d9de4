#pragma once

#include <optional>

#include "common/core/codec/segment_codec.h"

namespace dunlin::storage {

// Compares the branches of a forked log. A log has forked if two different entries have the same
// sequence number.

// The first entry in which the branches differ.
struct Difference {
  Seq seq = 0;
  Hash stored{};
  Hash coming{};
};

// Returns the first entry whose hash differs between a stored and an incoming segment. The
// comparison starts one entry before they overlap. Returns `corrupt` if the stored one cannot be
// decoded.
Result<std::optional<Difference>> first_difference(ByteView stored, const EntryHashes& coming);

// Splices an incoming segment onto the stored segment that it conflicts with and replaces. The
// result has the entries of `stored` that precede `coming`, then all of `coming`.
//
// `stored` must contain the first sequence number of `coming`. Returns nothing if the hashes do not
// chain or the result is too large, and `corrupt` if a segment cannot be decoded.
Result<std::optional<SegmentRecord>> joined(ByteView stored, const SegmentRecord& coming);

// Returns the hash of entry `seq` if the segment contains it; `corrupt` for a damaged segment.
Result<std::optional<Hash>> hash_in(ByteView segment, Seq seq);

}  // namespace dunlin::storage
