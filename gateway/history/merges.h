#pragma once

#include "gateway/history/job.h"

// Decides which chunks of readings merge.
namespace dunlin::gateway::history {

// Returns the chunks of a series that end within some times, and some neighbours on each side.
Result<std::vector<ChunkInfo>> chunks_around(Job& job, const SeriesInfo& series, TimeSpan times);

// Chunks of one log, schema and state, sorted by their first times.
using Merge = std::vector<const ChunkInfo*>;
// Returns the merges that are due among neighbouring chunks of a series: of those that overlap, and
// of eight short ones. With `eagerly`, two short ones are enough. The results point into `chunks`.
std::vector<Merge> due_merges(const Job& job, const SeriesInfo& series,
                              std::span<const ChunkInfo> chunks, bool eagerly);

}  // namespace dunlin::gateway::history
