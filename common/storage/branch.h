#pragma once

#include <optional>

#include "common/codec/segment_codec.h"

namespace dunlin::storage {

// Compares two branches of a log: entries with the same sequence number but different hashes.

// The first entry in which the branches differ.
struct Difference {
  Seq seq = 0;
  Hash stored{};
  Hash coming{};
};

// Returns the first entry whose hash differs between the stored segment and `coming`. Also compares
// the hash before their first shared entry. Returns `corrupt` when the segment does not read back.
Result<std::optional<Difference>> first_difference(ByteView stored, const EntryHashes& coming);

// Returns the segment to store when the branch of `coming` wins: `coming`, preceded by the entries
// that the stored segment has before it. `stored` must hold the first entry of `coming`. Returns
// nothing when the two do not join or exceed a segment. Errors as above.
Result<std::optional<SegmentRecord>> joined(ByteView stored, const SegmentRecord& coming);

// Returns hash(seq) if the segment contains that entry. Errors as above.
Result<std::optional<Hash>> hash_in(ByteView segment, Seq seq);

}  // namespace dunlin::storage
