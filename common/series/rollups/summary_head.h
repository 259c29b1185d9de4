#pragma once

#include "common/series/corrections/corrector.h"

namespace dunlin::series {

// No period of a summary is longer, whatever a device says.
inline constexpr std::int64_t kSummaryMicrosMax = kUtcDay;

// The period and the batch of a summary of withheld readings (log/summary_stream.h).
struct SummaryHead {
  UtcMicros first = 0, last = 0;  // both belong to the period
  Epoch epoch = {};
  Interval entries = {};
  std::uint64_t bytes = 0;
  bool corrected = false;  // a correction has removed `_readings`, and the values that it changes
};

// Reads a row of a schema that has Catalog::Shape::summary. Returns nothing if the row is invalid.
std::optional<SummaryHead> summary_head(const SegmentRows::Part& part, std::size_t row);
// Joins the summaries of one hour of a retired chunk. `entries.first` is 0 if they are invalid.
SummaryHead summary_head(const Catalog& catalog, const Chunk& chunk,
                         const RolledHours::value_type& hour);

}  // namespace dunlin::series
