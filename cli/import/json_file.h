#pragma once

#include <cstdio>
#include <string>
#include <string_view>
#include <vector>

#include "cli/import/input_file.h"
#include "common/formats/csv_layout.h"

// Prepares a file of JSON for the reader that inputs use.
namespace dunlin::cli {

// Returns whether a file that begins with this text is a SenML pack.
bool begins_like_senml(std::string_view start);

// Returns whether the first document is larger than inputs take, given the result of peek().
bool begins_with_large_json(std::string_view start);
// Writes a large document as one for each element of its longest list of objects. Holds the whole
// document in memory.
Result<void> write_json_in_parts(InputFile& file, std::FILE* out);

// The readings of the first documents as CSV, so that a CsvSurvey can find their time.
struct JsonSample {
  std::vector<std::string> rows;  // a header, and a row for each reading; empty without readings
  std::string each;               // the member with the list of readings, or ""
};
// Returns the possible samples, the likeliest first: the documents themselves may be the readings,
// or the elements of a list in them.
std::vector<JsonSample> json_samples(const formats::FileRows& lines);

}  // namespace dunlin::cli
