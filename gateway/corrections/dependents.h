#pragma once

#include "gateway/corrections/endpoints.h"

// Looks after the saved things that name what a rename changes (docs/reference/corrections.md,
// "Renames").
namespace dunlin::gateway {

// Returns a sentence that lists the SQL and the tables which have a former name of this correction,
// and cannot follow it. Returns "" if there are none. Has the errors of Reader::query().
Result<std::string> breakage_warning(query::Reader& reader, const series::Correction& correction);

// Saves the view of each formula anew whose fields have had other names with the corrections
// `before`. Logs the views that it cannot save.
void renew_formulas(query::Reader& reader, const CorrectionWriter& writer,
                    const series::Corrections& before);

}  // namespace dunlin::gateway
