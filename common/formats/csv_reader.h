#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/formats/csv_layout.h"
#include "common/formats/csv_survey.h"
#include "common/formats/csv_times.h"
#include "common/formats/reading.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Returns `config` if the lines at the start of a file end with only a carriage return.
Result<void> check_line_ends(std::string_view start);

// Turns the rows of one file, or of one program's output, into readings. For one thread.
class CsvReader {
 public:
  // The reader surveys a file before its first row. A file can be read again with other settings,
  // so the reader refuses a doubtful one.
  CsvReader(CsvFormat format, bool is_file)
      : format_(std::move(format)), is_file_(is_file), needs_survey_(is_file) {}

  // Parses one CSV row into the reading `out`; pass the same object each time. Returns false for
  // the header and for empty rows. Values that do not fit their column's type are listed in
  // `out.complaint`.
  //
  // Returns `malformed` for a row without a time or with a wrong number of cells. Returns `config`
  // if a configured column does not exist, if a file changes its columns, or if its times or
  // numbers are ambiguous. The reader is then unusable.
  //
  // Without `file`, a survey sees only the rows so far.
  Result<bool> read(std::string_view line, Reading& out, const WholeFile* file = nullptr);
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
    CsvSurvey::Column seen = {};
  };
  Result<bool> survey(std::string_view line, const WholeFile* file);
  Result<void> adopt(CsvSurvey survey);
  Result<bool> read_row(std::string_view line, Reading& out);
  Result<bool> begin(std::string_view line);
  Result<void> choose_columns(const std::vector<std::string>& names);
  Error missing_columns() const;
  std::vector<std::string> names_in_row() const;
  bool is_other_header();
  enum class Likeness { reading, doubtful, header };
  Likeness likeness_without_time();
  Result<void> check_half_of_day() const;
  Result<void> check_decimal_sign();
  Result<void> take_evident_time();
  bool is_units_row();
  Result<std::int64_t> time_of_row(std::optional<Duration>* repeats_after = nullptr);
  std::string_view cell(std::size_t at) const;
  bool is_number(std::string_view text) const;
  bool is_respelled(const Column& column, std::string_view text) const;
  std::string_view number(const Column& column, Reading& out);
  void read_values(Reading& out);

  CsvFormat format_;
  bool is_file_;
  bool needs_survey_;
  // The lines of a file that has no reading yet, and the result of its last survey.
  std::vector<std::string> waiting_;
  std::size_t waiting_bytes_ = 0;
  Result<CsvSurvey> early_ = Error{Errc::truncated, "the file has no row"};
  CsvSurvey survey_;
  CsvTimes times_{format_, survey_};

  char delimiter_ = ',';
  bool decimal_comma_ = false;
  CsvRow row_;
  std::string number_;
  std::int64_t lines_ = 0;
  std::size_t headless_ = 0;  // rows that were tried as the header but lacked a column
  // The column names of the header. Until it is found, those of the widest row that was tried.
  std::vector<std::string> names_;
  std::size_t width_ = 0;  // number of cells in a row
  std::vector<std::size_t> time_cells_;
  std::vector<Column> columns_;
  bool below_header_ = false, has_units_ = false, sought_time_ = false;
};

}  // namespace dunlin::formats
