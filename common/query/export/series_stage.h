#pragma once

#include "common/series/scan/series_set.h"

namespace dunlin::query {

// The part of a device's export that goes series by series.
//
// A chunk has days of one series. So a page in the order of time decodes a chunk of each series,
// and uses little of it. The head is the other way round, because a segment has moments of all
// series. So an export takes the times of the chunks by series, and the later ones by time.
struct SeriesStage {
  std::size_t count = 0;     // of the device's series; 0 if there is no such stage
  UtcMicros until = 0;       // its last time
  std::string tags = {};     // the series with smaller tags, as JSON, are done
  std::uint32_t retags = 0;  // see retags_of()
  // The series of the next slice (series_slice.h), or 0 if each page must read all of them.
  std::size_t step = 0;
  std::uint64_t list = 0;  // names the list from which the slices come
};

// Returns the stage for the one device of a selector. A device has none if the order of time costs
// little more. Errors are those of SeriesSet.
Result<SeriesStage> plan_series_stage(series::Snapshot& snapshot, const series::Selector& device,
                                      const series::ChosenFields& fields);

// Returns a hash of the corrections that move readings between the series of a stream.
std::uint32_t retags_of(const series::Catalog::Stream& stream);

}  // namespace dunlin::query
