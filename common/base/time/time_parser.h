#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/time/time.h"
#include "common/base/time/time_zone.h"

namespace dunlin {

// Parses dates and times of the years 1 to 9999, for inputs, SQL, HTTP and the command line. A text
// without an offset is a local time in the parser's zone. Immutable and thread-safe.
class TimeParser {
 public:
  // Makes a parser of ISO 8601: 2026-01-31[T| ]23:59[:59[.123]][Z|+01:00], or a date alone. It
  // allows slashes, and months, days and hours of one digit.
  explicit TimeParser(TimeZone zone = {}) : zone_(std::move(zone)) {}
  // Makes a parser of a pattern of %Y %y %m %d %e %H %I %p %M %S %b %j %z %F %T %% and literal
  // text. %S takes a fraction, and a blank matches any number of blanks. Returns nothing if the
  // pattern has another % part, or none.
  static std::optional<TimeParser> with_pattern(std::string_view pattern, TimeZone zone = {});

  // Returns nothing if the text does not fit. TimeZone::to_utc() explains `repeats_after`.
  std::optional<UtcMicros> parse(std::string_view text,
                                 std::optional<Duration>* repeats_after = nullptr) const;

 private:
  TimeZone zone_;
  std::string pattern_;  // in the syntax of cctz; empty for ISO 8601
  bool has_offset_ = false;
};

// Parses a time in a request: microseconds since 1970, or ISO 8601 such as "2026-11-22 10:30".
// Returns `invalid_argument` for other texts.
Result<UtcMicros> parse_time_argument(std::string_view text);

}  // namespace dunlin
