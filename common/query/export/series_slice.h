#pragma once

#include "common/query/export/series_stage.h"

// Lets a page of a SeriesStage find its few series without reading all those of the device.
//
// History finds series by the value of a tag, but has no order of tags. So the stage lists its
// series once, and each page selects the next ones by their tags. The lists of all exports have at
// most 8 MiB in this process. One that has made room for another is read again. Thread-safe.

namespace dunlin::query {

struct SeriesSlice {
  // Each series of the slice fulfils these conditions, and so may some others.
  std::vector<series::TagCondition> where = {};
  std::optional<std::string> end = {};  // the tags of the first series after it, if there is one
};

// Returns about `stage.step` series from `stage.tags` on, and may set `stage.list`. `device` has
// all times of the stage. A series that has begun during the stage may be missing. Errors are those
// of SeriesCursor.
Result<SeriesSlice> next_slice(series::Snapshot& snapshot, series::Selector device,
                               const series::ChosenFields& fields, SeriesStage& stage);
// Returns the conditions for one series, whose tags are JSON.
Result<std::vector<series::TagCondition>> conditions_for(std::string_view tags);
// Frees the list of a stage that has ended.
void forget_list(const SeriesStage& stage);

}  // namespace dunlin::query
