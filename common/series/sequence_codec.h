#pragma once

#include <set>

#include "common/series/batch.h"

// The part of a chunk's rollups that depends on the order of the readings.
// docs/reference/log_format.md, "Rollups", describes the bytes.
namespace dunlin::query {

// Encodes the sequences of one field of a decoded chunk. Returns no bytes for a field without
// numbers, and with `only_counter` also for one that does not mostly rise.
Bytes encode_sequences(const SegmentRows& chunk, std::size_t field, bool only_counter);
// Appends a copy of `blank` for each sequence. Returns `corrupt`, `malformed` or `truncated` for
// invalid input.
Result<void> decode_sequences(ByteView bytes, std::size_t field, const Field& declared,
                              const Rollup& blank, std::vector<Rollup>& out);
// Returns the sequences of the hours that begin at these times, or no bytes if none is left.
Result<Bytes> filter_sequences(ByteView bytes, std::size_t field, const std::set<UtcMicros>& hours);

}  // namespace dunlin::query
