#pragma once

#include <string>

#include "gateway/corrections/correction_request.h"

namespace dunlin::corrections {

// Returns a later correction that selects by a name that `correction` has given, or null.
const Correction* dependent_of(const Correction& correction, const Corrections& all);

// Returns `invalid_argument` with the reason "retention" if a correction has changed readings of
// which only rollups remain, so that an undo cannot bring them back.
Result<void> check_undo(Reader& reader, const std::string& id);

}  // namespace dunlin::corrections
