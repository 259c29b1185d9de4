#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/formats/csv_layout.h"
#include "common/formats/reading.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Returns `config` if the lines at the start of a file end with only a carriage return.
Result<void> check_line_ends(std::string_view start);

// Turns the rows of one file, or of one program's output, into readings. For one thread.
class CsvReader {
 public:
  // A file can be read again with other settings, so the reader refuses a doubtful one.
  CsvReader(CsvFormat format, bool is_file) : format_(std::move(format)), is_file_(is_file) {}

  // Parses one CSV row into the reading `out`; pass the same object each time. Returns false for
  // the header and for empty rows. Values that do not fit their column's type are listed in
  // `out.complaint`.
  //
  // Returns `malformed` for a row without a time or with a wrong number of cells. Returns `config`
  // if a configured column does not exist, if a file changes its columns, or if it needs the key
  // `decimal` or `timezone`. The reader is then unusable.
  Result<bool> read(std::string_view line, Reading& out);
  // Call it at the end of the input. Returns `config` when the input had no header, `truncated`
  // when it had no row.
  Result<void> finish() const;
  // Given the first line of the next file, returns whether that file continues with the same
  // columns instead of starting with a header.
  bool goes_on(std::string_view line);
  // Returns whether the columns are known, so that read() accepts rows from any place in the file.
  bool ready() const { return width_ > 0; }
  // Returns the delimiter with which read() would split `line`.
  char delimiter_for(std::string_view line) const {
    return ready() ? delimiter_ : format_.delimiter.value_or(delimiter_of(line));
  }

 private:
  struct Column {
    std::size_t cell = 0;
    FieldSpec spec;
    bool had_number = false;
  };
  Result<bool> begin(std::string_view line);
  Result<void> choose_columns(const std::vector<std::string>& names);
  std::vector<std::string> time_names(const std::vector<std::string>& names) const;
  Error missing_columns() const;
  std::vector<std::string> names_in_row() const;
  bool is_other_header();
  enum class Likeness { reading, doubtful, header };
  Likeness likeness_without_time();
  void note_zone_above_header(std::string_view line);
  Result<void> check_zone(std::int64_t time_us);
  Result<void> check_half_of_day() const;
  Result<void> check_decimal_sign();
  bool is_units_row();
  Result<std::int64_t> time_of_row(std::optional<Duration>* repeats_after = nullptr);
  std::string_view cell(std::size_t at) const;
  std::string_view number(std::string_view text);
  void read_values(Reading& out);

  CsvFormat format_;
  bool is_file_;
  char delimiter_ = ',';
  bool decimal_comma_ = false;
  CsvRow row_;
  std::string utf8_, time_text_, number_;
  std::int64_t lines_ = 0;
  std::size_t headless_ = 0;  // rows that were tried as the header but lacked a column
  // The column names of the header. Until it is found, those of the widest row that was tried.
  std::vector<std::string> names_;
  std::size_t width_ = 0;  // number of cells in a row
  std::vector<std::size_t> time_cells_;
  std::vector<Column> columns_;
  bool below_header_ = false, has_units_ = false;
  std::string stated_zone_;             // the offset that the file gives for its times
  std::size_t offset_cell_ = SIZE_MAX;  // the cell of the next row that has the offset in seconds
  std::optional<std::int64_t> zone_hour_;  // the last hour in which the stated zone equalled UTC
  bool saw_point_ = false, saw_comma_ = false;   // as decimal signs
  std::string doubtful_point_, doubtful_comma_;  // numbers such as 1.021 and 1,021
};

}  // namespace dunlin::formats
