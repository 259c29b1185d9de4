#pragma once

#include <optional>
#include <span>
#include <string>

#include "gateway/corrections/correction_request.h"

namespace dunlin::corrections {

// Translates a statement, with its parameters. Returns nothing unless it changes the table of a
// stream. Errors: `invalid_argument`, and those of the reader.
Result<std::optional<CorrectionRequest>> correction_in_sql(Reader& reader, const std::string& sql,
                                                           std::span<const Value> parameters);

}  // namespace dunlin::corrections
