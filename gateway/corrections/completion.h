#pragma once

#include "gateway/corrections/correction_request.h"

namespace dunlin::corrections {

// Checks a request, and returns its correction with the names that are stored. It lacks only what
// find_heads() adds. Errors: `invalid_argument` with a message for the user, and those of the
// reader.
Result<Correction> complete_request(Reader& reader, CorrectionRequest request);

}  // namespace dunlin::corrections
