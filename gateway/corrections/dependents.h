#pragma once

#include "common/query/query.h"
#include "common/series/corrections/correction.h"

// Looks after the saved things that name what a rename changes (docs/reference/corrections.md,
// "Renames").
namespace dunlin::gateway {

// Returns a sentence that lists the SQL and the tables which have a former name of this correction,
// and cannot follow it. Returns "" if there are none. Has the errors of Reader::query().
Result<std::string> breakage_warning(query::Reader& reader, const series::Correction& correction);

}  // namespace dunlin::gateway
