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

// Returns what a query would tell a user in `zone` about the days and times of such a statement.
Warnings warnings_of_zones(const std::string& sql, std::span<const Value> parameters,
                           const std::string& zone);

}  // namespace dunlin::corrections
