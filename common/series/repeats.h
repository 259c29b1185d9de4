#pragma once

#include "common/series/chunk_index.h"

namespace dunlin::query {

// Warns in `context.read_set` if a filter selects readings that a restored agent may have sent
// twice (log/repeat_marks.h). Returns the names of these agents. Errors are those of SegmentScan.
Result<std::set<std::string>> note_repeats(Snapshot& context, const ScanFilter& raw);

}  // namespace dunlin::query
