#pragma once

#include "common/series/scan/newest.h"
#include "gateway/history/job.h"

// What compaction derives from the readings of a resolved chunk.
namespace dunlin::gateway::history {

// These functions need a chunk that is decoded in this way.
inline const series::WantedFields kValues{.entries = true, .no_tags = true};

// Sets the `fields` of a chunk, and returns its rollups if they spare queries much work.
Bytes describe(const series::SegmentRows& rows, ChunkInfo& info);

// The newest values of a series, by field. The names point into the catalog.
using NewestValues = std::map<std::string_view, series::Newest>;
// Returns the values that a series has stored; nothing if they are unknown or of another stamp.
std::optional<NewestValues> stored_newest(const Job& job, const SeriesInfo& series,
                                          storage::Stamp stamp);
// Returns whether a chunk may have a newer value of one of its fields than `values` has.
bool may_be_newer(const series::Chunk& chunk, std::size_t field, const NewestValues& values);
// Adds the newer values of a chunk. Of two chunks with the same time and entry, add the later
// first.
void add_newest(const series::Chunk& chunk, const series::SegmentRows& rows, NewestValues& values);
Bytes encode_newest(NewestValues values);

}  // namespace dunlin::gateway::history
