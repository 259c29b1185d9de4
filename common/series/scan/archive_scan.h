#pragma once

#include "common/series/cursor.h"

namespace dunlin::series {

// Passes to Hints::early what the snapshot's archives have beyond the node's own readings, as
// rollups. Leaves in `gaps` what still needs a warning. Errors are those of SeriesCursor; an
// archive that fails is a warning.
Result<void> read_archives(SeriesSet& set, const SeriesCursor::Hints& hints,
                           std::vector<ChunkIndex::FoundGap>& gaps);

}  // namespace dunlin::series
