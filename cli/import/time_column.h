#pragma once

#include <string>

#include "dunlin/result.h"

namespace dunlin::cli {

// The settings `time` and `time_format` of a csv input, guessed from the file's column names and
// the times in its first rows.
struct TimeColumn {
  std::string time, format;
  bool needs_zone = true;  // some of these times have no offset
};

// Guesses the time column. Returns `not_found` when no column is named like a time or the times
// have no known format, `invalid_argument` when day and month are ambiguous. The error text tells
// the user what to do. A `format` that is not empty replaces the guess of the format.
Result<TimeColumn> find_time_column(const std::string& path, const std::string& format = "");

}  // namespace dunlin::cli
