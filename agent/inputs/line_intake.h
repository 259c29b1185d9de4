#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "agent/inputs/input.h"
#include "agent/inputs/streams.h"
#include "common/formats/csv_reader.h"
#include "common/formats/json_lines.h"
#include "common/formats/json_reader.h"

namespace dunlin::agent {

inline constexpr std::size_t kLineBytesMax = 64 * 1024;

// The formats that line-based inputs can parse.
struct LineProtocolFormat {
  TimeUnit precision = TimeUnit::by_size;
};
struct JsonLinesFormat {
  JsonReader reader;
  std::string stream;  // stream for lines that do not name one
};
struct SenmlFormat {
  std::string stream;  // the stream for SenML records that do not name one
};
struct CsvLinesFormat {
  CsvFormat csv;
  std::string stream;
};
struct NumberLinesFormat {
  Field field;
  std::string stream;
};
using LineFormat = std::variant<LineProtocolFormat, JsonLinesFormat, SenmlFormat, CsvLinesFormat,
                                NumberLinesFormat>;

// Reads the format settings of a line-based [[input]]. Reports invalid ones through
// table.add_error(). docs/guides/inputs.md describes the keys.
LineFormat line_format(config::Table& table, const std::string& stream_default);

// Reads the `precision` key of line protocol.
LineProtocolFormat line_protocol_format(config::Table& table);

// Turns lines into readings. Their streams need no configuration. For one thread.
class LineIntake {
 public:
  LineIntake(LineFormat format, InputSink& sink);

  // Parses one line. Reports a malformed line as "place:number"; the only error it returns is
  // `closed`.
  Result<void> take(const std::string& place, std::uint64_t number, Result<std::string_view> line);
  Result<void> flush() { return streams_.flush(sink_); }
  // Serves as LineSplitter::CsvDelimiter.
  std::optional<char> csv_delimiter(std::string_view line, bool continues) const;
  // Call it at the end of the input. Reports an incomplete document.
  void finish(const std::string& place);

 private:
  // These functions parse one line and put its readings into readings_.
  Result<void> parse(std::string_view line);
  Result<void> parse_json(std::string_view line);
  Result<void> parse_row(std::string_view line, const std::string& stream);
  Result<void> parse_number(std::string_view line, const NumberLinesFormat& format);

  const LineFormat format_;
  InputSink& sink_;
  SelfDefiningStreams streams_;
  std::vector<Reading> readings_;  // readings parsed from the last line
  JsonLines document_;
  // The error to report when a new JSON document begins before the previous one is complete.
  std::optional<Error> dropped_;
  CsvReader rows_;
  Reading row_;
};

}  // namespace dunlin::agent
