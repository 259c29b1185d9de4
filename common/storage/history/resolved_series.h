#pragma once

#include <deque>

#include "common/storage/history/history.h"

namespace dunlin::storage {

// New chunks of one series, with all that compaction derives from them.
struct ResolvedSeries {
  struct Chunk {
    ChunkInfo info;  // without `id`, `series` and `bytes`
    Bytes record;    // an encoded ChunkRecord
    Bytes hours;     // may be empty
  };
  // Replaces the stored record, but gets the times of the chunks. A new series has the id 0.
  SeriesInfo series;
  std::vector<Chunk> added = {};
  std::vector<ChunkInfo> replaced = {};  // stored chunks whose readings are in the added ones
};

// Writes the chunks of distinct series, in the order of the tables' keys. Unlike History::add(), it
// reads no series and makes none dirty. Errors: those of History::add() and History::remove().
Result<void> add_resolved(History& history, const std::deque<ResolvedSeries>& all);

}  // namespace dunlin::storage
