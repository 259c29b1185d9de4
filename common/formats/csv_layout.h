#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/config/table.h"
#include "common/formats/field_spec.h"
#include "common/formats/time_format.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Splits a row of CSV into cells and strips surrounding blanks (RFC 4180). The cells point into the
// row or into this object; both must outlive them. LineSplitter finds the end of a row.
class CsvRow {
 public:
  enum class Blanks { strip, keep };
  explicit CsvRow(Blanks blanks = Blanks::strip) : blanks_(blanks) {}

  // Returns `malformed` for a quote that is not closed, or that is followed by anything but the
  // delimiter.
  Result<void> split(std::string_view line, char delimiter);
  const std::vector<std::string_view>& cells() const { return cells_; }
  bool is_quoted(std::size_t cell) const { return quoted_[cell]; }
  // Returns whether split() has failed because the text ends inside a quoted cell.
  bool unclosed() const { return unclosed_; }

 private:
  Blanks blanks_;
  std::vector<std::string_view> cells_;
  std::vector<bool> quoted_;
  std::string unquoted_;
  bool unclosed_ = false;
};

// Returns the first of tab, semicolon and comma that `line` has outside of quotes; else a comma.
char delimiter_of(std::string_view line);

// The settings for parsing a CSV file; docs/reference/configuration.md describes them.
//
// The header is the first row that names all configured columns. Further rows count as header until
// one has a digit in the time column. The first of these extra rows gives the units.
//
// The parser skips a byte-order mark, and reads text that is not UTF-8 as Latin-1.
struct CsvFormat {
  std::string time;
  TimeFormat time_format;
  std::string format_without_zone;  // the key `time_format`, or "" if `timezone` is set
  std::vector<std::pair<std::string, FieldSpec>> columns;
  std::vector<std::string> tags;  // names of columns
  bool header = true;
  std::int64_t skip_rows = 0;
  std::optional<char> delimiter;
  std::optional<bool> decimal_comma;

  // Reads the CSV settings from a TOML table. Reports invalid ones through table.add_error().
  static CsvFormat from(config::Table& table, bool header_default);
};

}  // namespace dunlin::formats
