#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::cli {

// The parts of a line of line protocol, still escaped. They point into the line. An import passes
// them on as they are, so no number changes on its way.
struct PointLine {
  std::string_view series;               // the measurement and the tags
  std::vector<std::string_view> fields;  // each as KEY=VALUE
  std::optional<std::int64_t> time;
};

// Splits the first line of `text`, whose quoted values may have line breaks. Returns the size of
// that line with its line end. Checks each field, so that a bad one cannot spoil the fields that it
// would be joined with. Returns `malformed` or `too_large` for a bad line.
Result<std::size_t> split_point_line(std::string_view text, PointLine& out);

// A series in a form that does not depend on the order of its tags.
struct SortedSeries {
  std::string text;      // the measurement and the sorted tags, escaped, and without `_db`
  std::string database;  // the value of the tag `_db`, or ""
};
// Returns `malformed` if the measurement is missing, or if a tag lacks its name or value.
Result<SortedSeries> sort_series(std::string_view series);

// Returns the position of the first `delimiter` that no backslash escapes, or the size of `text`.
std::size_t find_unescaped(std::string_view text, char delimiter);

}  // namespace dunlin::cli
