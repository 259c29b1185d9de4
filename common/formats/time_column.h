#pragma once

#include <cstddef>
#include <span>
#include <string>
#include <vector>

#include "common/formats/csv_layout.h"
#include "common/formats/csv_sample.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Finds the columns that form the time of a row from the values in `rows`: one with dates or Unix
// times, and perhaps one with the time of day and one with AM or PM. Obeys the format's
// `time_format`, and leaves out the columns that it makes fields or tags.
//
// Returns an empty list if the rows have no time. With `required`, it also takes a column that may
// as well be a counter, or the date of something else. Returns `config` if the rows seem to have
// times that it cannot read.
Result<std::vector<std::size_t>> find_time_cells(const std::vector<std::string>& names,
                                                 std::span<const CsvSample::Row> rows,
                                                 const CsvFormat& format, bool required);

// Joins the cells of a time with blanks. With `loose`, it applies moment_in() to each, and drops
// the midnight of a date that a time of day follows.
void join_time_cells(std::span<const std::string_view> row, const std::vector<std::size_t>& cells,
                     bool loose, std::string& time);

}  // namespace dunlin::formats
