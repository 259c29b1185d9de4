#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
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

// Passes the rows of a file to a function, from the first one on, until the function returns false.
using FileRows = std::function<void(const std::function<bool(std::string_view row)>&)>;

// What the parser of a file may know beyond its present row.
struct WholeFile {
  FileRows rows;
  bool is_played = false;  // the rows get new times, so a column of times is an ordinary one
};

// Returns the names of the columns, given the cells of the first row. A column without a name is
// called column_N.
std::vector<std::string> column_names(std::span<const std::string_view> cells, bool is_header);
// Returns the position of a name, or else of the name in another letter case, or names.size().
std::size_t find_column(const std::vector<std::string>& names, const std::string& name);
// Returns whether the columns begin like those of `dunlin reading export`: the time and the device.
bool begins_like_export(const std::vector<std::string>& names);
// Returns false if the user has made the column a text or a tag.
bool may_have_numbers(const FieldSpec& spec);

// The settings for parsing a CSV file; docs/reference/configuration.md describes them.
//
// The header is a row that names all configured columns. Further rows count as header until one has
// a digit in the time column. The first of these extra rows gives the units.
struct CsvFormat {
  std::string time;
  TimeFormat time_format;
  std::string time_pattern = "auto";  // the key `time_format`
  // Whether the user has set the keys `time`, `timezone` and `header`.
  bool states_time = false, states_zone = false, states_header = false;
  std::vector<std::pair<std::string, FieldSpec>> columns;
  std::vector<std::string> tags;  // names of columns
  bool header = true;
  std::int64_t skip_rows = 0;
  std::optional<char> delimiter;
  std::optional<bool> decimal_comma;

  // Reads the CSV settings from a TOML table. Reports invalid ones through table.add_error().
  static CsvFormat from(config::Table& table, bool header_default);

  // Returns whether the user has left the format of times open.
  bool guesses_spelling() const { return time_pattern == "auto"; }
  // Returns the positions of the time's columns; names.size() for a missing one.
  std::vector<std::size_t> time_cells(const std::vector<std::string>& names) const;
  // Returns `not_found` if a configured column is missing in `names`.
  Result<void> check_columns(const std::vector<std::string>& names) const;
};

}  // namespace dunlin::formats
