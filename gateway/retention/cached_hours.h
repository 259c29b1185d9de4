#pragma once

#include "common/series/scan/segment_rows.h"

namespace dunlin::gateway {

// Returns the hours that are cached beside the readings of a chunk, whose fields are all decoded.
// They tell how values hold, unless that would take many runs. Only counters get their increase.
Bytes cached_hours(const series::SegmentRows& chunk);

}  // namespace dunlin::gateway
