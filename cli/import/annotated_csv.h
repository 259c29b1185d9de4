#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/time_parser.h"
#include "common/formats/csv_layout.h"

namespace dunlin::cli {

// Converts InfluxDB's annotated CSV to line protocol with times in nanoseconds. It takes the answer
// of a Flux query, also after pivot(), and the data types of `influx write`, such as `tag`.
class AnnotatedCsv {
 public:
  // Converts the next row, which comes without its line end. Returns true and fills `line` for a
  // row with values. Returns `malformed` for a bad row. After `unsupported`, the file cannot be
  // read on.
  Result<bool> convert(std::string_view row, std::string& line);

 private:
  enum class Role { ignored, measurement, time, tag, field, field_name, field_value };
  struct Column {
    Role role;
    std::string key, type, fallback;  // `key` is escaped
  };

  Result<void> take_annotation();
  Result<void> take_header();
  Role role_of(std::size_t column, bool has_field_name, bool has_time) const;
  Result<bool> take_values(std::string& line);
  Result<std::int64_t> nanos_of(std::string_view text, const std::string& type);

  formats::CsvRow row_{formats::CsvRow::Blanks::keep};
  std::vector<std::string> types_, groups_, defaults_;  // the annotations, by column
  bool in_annotations_ = false, is_error_table_ = false;
  std::vector<Column> columns_;  // empty before the header of a table
  std::string tags_, fields_;
  TimeParser times_;
  std::string hour_text_;  // the last parsed time, up to its hour
  UtcMicros hour_ = 0;
};

// Returns the size of the first row of CSV in `text`, without its line feed. A quoted cell may have
// line breaks. If a quote is not closed, returns the size of the first line.
std::size_t csv_row_size(std::string_view text);

}  // namespace dunlin::cli
