#pragma once

#include "common/series/chunk_index.h"

namespace dunlin::query {

// Warns in `context.read_set` if a filter selects readings that a restored agent may have sent
// twice (log/repeat_marks.h). Returns the names of these agents. Errors are those of SegmentScan.
Result<std::set<std::string>> note_repeats(Snapshot& context, const ScanFilter& raw);

// Looks for a log's first reading of each stream in the other epochs of its device. A blank card
// writes such copies when it reads a file again, and cannot mark them. Returns a sentence about the
// first one found before `context` expires, or "". Errors are those of SegmentScan.
Result<std::string> find_copies(Snapshot& context, const Catalog::Log& log);

}  // namespace dunlin::query
