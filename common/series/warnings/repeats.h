#pragma once

#include "common/series/scan/chunk_index.h"

namespace dunlin::series {

// Warns in `context.read_set` if a filter selects readings that a restored agent may have sent
// twice (log/repeat_marks.h). Returns the names of these agents. Errors are those of SegmentScan.
Result<std::set<std::string>> note_repeats(Snapshot& context, const ScanFilter& raw);

// Looks for a log's first reading of each stream in the other epochs of its device. A blank card
// writes such copies when it reads a file again, and cannot mark them. Returns a sentence about the
// first one found before `context` expires, or "". Errors are those of SegmentScan.
Result<std::string> find_copies(Snapshot& context, const Catalog::Log& log);

struct ChosenFields;
// Points with the same tags form one series for each gateway that took them. Warns if a group of
// the selector has one point from two gateways. With `per_series`, which is for aggregates such as
// `increase`, any points from both are enough. In SQL that hides the devices, all series
// without labels form one group. Errors are those of SeriesCursor.
Result<void> note_twins(Snapshot& context, const Selector& selector, const ChosenFields& fields,
                        bool per_series);
// Does the same for the latest values of such SQL.
Result<void> note_latest_twins(Snapshot& context, const Selector& selector,
                               const ChosenFields& fields);

}  // namespace dunlin::series
