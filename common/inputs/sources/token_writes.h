#pragma once

#include <memory>

#include "common/feature/appender.h"
#include "common/inputs/sources/series_owners.h"

namespace dunlin::inputs {

// Returns an appender that passes everything to `next`, but refuses a batch if SeriesOwners keeps
// its token from one of its readings. `owners` and `database` must outlive the result.
std::unique_ptr<feature::Appender> guard_inputs(std::unique_ptr<feature::Appender> next,
                                                SeriesOwners& owners, LogDatabase& database);

}  // namespace dunlin::inputs
