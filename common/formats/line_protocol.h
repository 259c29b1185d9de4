#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "common/formats/line_cursor.h"
#include "common/formats/reading.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Parses one line of InfluxDB line protocol, without its newline:
//
//   measurement[,tag=value...] field=value[,field=value...] [timestamp]
//
// The measurement names the stream; bytes that a stream name cannot have become '_'. The tags come
// before the fields. Field values are 1.5 (double), 1i and 1u (int64; above 2^63-1
// refused), t/true/f/false (bool) and "text". `\` escapes comma, equals sign and blank outside
// quotes, quote and backslash inside; it also escapes a quote in the name of a measurement or
// field. Any other `\` is a normal character.
//
// Fills `out` and returns true; returns false for an empty line or a comment. For a malformed line
// returns `malformed` with "column N: what" (N counts bytes from 1). Both leave `out` unspecified.
//
// With `decimals` (1 to 9), fields of floats get the type decimal(`decimals`). A value with more
// digits stays a double, so nothing is rounded.
//
// With a `database`, the reading is a point of it (log/points.h), as is a line with the tag `_db`.
// A point keeps its nanoseconds, and the exact name of its measurement.
Result<bool> parse_line(std::string_view line, TimeUnit precision, Reading& out,
                        std::uint8_t decimals = 0, std::string_view database = {});

// Parses the bytes before the first unescaped blank of a line into the stream and the tags of
// `out`. Returns true only if parse_line() gives the same for every line that begins with them and
// a blank.
bool parse_series(std::string_view head, std::string_view database, Reading& out);

// The reason of `malformed` if a line ends within a text. The text may go on in the next line.
inline constexpr const char* kOpenQuote = "open_quote";

// Parses line protocol that arrives in pieces. Unlike parse_line(), it accepts line feeds in texts
// and blanks before a line. Holds at most one line of 1 MiB between the calls. For one thread.
class LineProtocolReader {
 public:
  // Gets each reading, or the error of a bad line, with the number of its first line.
  using Take = std::function<void(std::uint64_t line, Result<Reading*> reading)>;
  // Sees each line first. Returns true if it has taken the line, which then is not parsed.
  using Shortcut = std::function<bool(std::string_view line, const LineDialect& dialect)>;
  LineProtocolReader(TimeUnit precision, std::string database, Take take, Shortcut shortcut)
      : precision_(precision),
        database_(std::move(database)),
        take_(std::move(take)),
        shortcut_(std::move(shortcut)) {}

  void feed(std::string_view piece, bool last);

 private:
  static constexpr std::uint8_t kDecimals = 6;

  void read_lines(std::string_view piece, bool last);
  // Parses the first line of `text`, and returns its size; 0 if the line is incomplete.
  std::size_t read(std::string_view text, bool last);
  Result<bool> parse(std::string_view line);

  const TimeUnit precision_;
  const std::string database_;
  const Take take_;
  const Shortcut shortcut_;
  std::string rest_;
  bool skipping_ = false;  // the rest of a line that is too long
  std::uint64_t line_ = 1;
  Reading reading_;
};

}  // namespace dunlin::formats
