#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/import/input_file.h"
#include "common/formats/csv_layout.h"
#include "dunlin/sql.h"

namespace dunlin::cli {

// A CSV file for `dunlin table import`, held in memory. It has the delimiters, titles, numbers and
// dates of a file of readings.
class TableFile {
 public:
  struct Options {
    std::optional<char> delimiter = {};
    std::optional<bool> decimal_comma = {};
    std::int64_t skip_rows = 0;
    std::string dates = {};  // "dmy", "mdy" or "ymd" for their order, or "text" to leave them alone
  };
  // Returns `malformed` for an empty file, and names the first row that does not fit the header.
  static Result<TableFile> read(InputFile& file, Options options);

  const std::vector<std::string>& headings() const { return headings_; }

  // Returns the rows for columns with these declared types. Nothing stands for a new column, whose
  // type follows from its values. An empty cell is NULL, and `""` is an empty text. Dates become
  // ISO 8601. Returns `malformed` for ambiguous numbers and dates. Leaves out a last row of totals.
  Result<std::vector<SqlValues>> values(const std::vector<std::optional<std::string>>& types) const;

 private:
  struct TextCell {
    std::string text;
    bool is_marked = false;  // as a text, by quotes that it does not need
  };
  bool has_numbers(std::size_t column, const std::optional<std::string>& type) const;
  Result<std::vector<std::string>> iso_dates(std::size_t column) const;

  Options options_;
  char delimiter_ = ',';
  std::vector<std::string> headings_;
  std::vector<std::vector<TextCell>> rows_;
};

}  // namespace dunlin::cli
