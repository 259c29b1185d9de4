#pragma once

#include <span>

#include "common/core/log/tags.h"
#include "gateway/influxql/statement.h"

namespace dunlin::influxql {

struct Format {
  bool csv = false;
  bool pretty = false;
  // The nanoseconds of the unit in which times appear. With 0, JSON has RFC 3339.
  std::int64_t epoch = 0;
  // If not 0, JSON comes as one document for each series, and for this many rows of it.
  std::size_t chunk_rows = 0;
};

// Writes results in the JSON or CSV of InfluxDB, and passes them on in parts of about 64 KiB.
class Writer {
 public:
  using Write = std::function<Result<void>(std::string part)>;
  // Without `write`, finish() returns the whole text.
  explicit Writer(Format format, Write write = {}) : format_(format), write_(std::move(write)) {}

  void begin_statement(std::optional<TimeZone> zone = {});
  // A series without rows does not appear. Its name may be empty, and so may the values of its
  // tags.
  void begin_series(std::string_view name, const Tags& tags, std::span<const std::string> columns);
  // Adds a row, whose first column is the time if there is one. Returns the errors of `write`.
  Result<void> add_row(std::optional<std::int64_t> time, std::span<const Datum> values);
  // An error may follow some series. Only JSON has a place for the warnings of an answer, and
  // for the `notice` about a change.
  void end_statement(std::string_view error = {}, const Warnings& warnings = {},
                     std::string_view notice = {});
  // Returns the text that `write` has not got yet.
  std::string finish();

  // Returns the body of a response that has only an error.
  static std::string error_body(std::string_view error);

 private:
  void open_result();
  void open_series();
  void add_other(const Datum& value);
  std::string take_text();

  const Format format_;
  const Write write_;
  std::string out_;
  std::optional<TimeZone> zone_;
  std::size_t statements_ = 0;
  bool has_series_ = false;  // the statement has written a row
  std::size_t rows_ = 0;     // of the open series or chunk
  // In JSON, the series up to its first row. In CSV, the start of each row.
  std::string head_;
  std::string csv_header_, last_csv_header_;
  bool has_csv_ = false;

  // Where the text stands that `pretty` has indented so far.
  std::size_t depth_ = 0;
  bool in_text_ = false, escaped_ = false;
};

}  // namespace dunlin::influxql
