#pragma once

#include <nlohmann/json.hpp>

#include "common/query/output/export_format.h"

// The exports that come in one page (docs/reference/http.md, "Export"). Errors are those of the
// reader, `invalid_argument` for the request, and `too_large`.
namespace dunlin::query {

struct Spreadsheet {
  std::string text;
  std::int64_t rows = 0;
};

// Removes what arithmetic on doubles adds to a number, so that 8.200000000000003 becomes 8.2.
// Numbers of up to 12 digits stay as they are, and so do all from a billion on. The console's
// withoutNoise() must round alike, or a page would differ from its download.
double without_noise(double number);

// Reads the members `delimiter` and `decimal`. May throw json::exception.
Result<CsvDialect> dialect_in(const nlohmann::json& request);

// Returns a row for each period, and a column for each field of each sensor.
Result<Spreadsheet> export_wide(Reader& reader, const nlohmann::json& request);
// Returns the rows of the query in the member `sql`.
Result<Spreadsheet> export_query(Reader& reader, const nlohmann::json& request);

}  // namespace dunlin::query
