#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/config/table.h"
#include "common/base/time/time_parser.h"
#include "common/formats/number.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// The unit of a numeric timestamp. An enumerator with the value n stands for 10^n microseconds.
// `by_size` guesses the unit from the timestamp: seconds below 10^11, milliseconds below 10^14,
// microseconds below 10^17, else nanoseconds.
enum class TimeUnit : int { nanos = -3, micros = 0, millis = 3, seconds = 6, by_size = 100 };

// Converts a Unix timestamp to microseconds, rounded down. Returns `malformed` beyond the year
// 9999.
Result<std::int64_t> micros_from(DecimalNumber count, TimeUnit unit);

// Reads times of one format and returns UTC microseconds. Immutable and thread-safe.
//
//   auto      ISO 8601, 20260131[2359[59]], or a number whose size tells its unit (TimeUnit)
//   unix, unix_ms, unix_us, unix_ns   a number since 1970, fractions allowed, exact
//   spreadsheet   local days since 30 December 1899, as Excel counts them; rounded to milliseconds
//   iso8601, or a pattern such as "%d.%m.%Y"; see TimeParser
class TimeFormat {
 public:
  // Returns `invalid_argument` for unknown names and patterns.
  static Result<TimeFormat> from(std::string_view text, TimeZone zone = {});
  // Reads the keys of an [[input]] and records errors in the table:
  //
  //   time_format  "auto"
  //   timezone     the zone of times without an offset; see TimeZone::from()
  //
  // Without `timezone`, such times count as UTC. On a machine in another zone, parse() also marks
  // them with kZoneUnknown, unless the key `time` or the pattern says UTC.
  static TimeFormat from(config::Table& table, const std::string& time_default = "");
  // Reports `time_format` as an error. Call it if the input has no `time`.
  static void refuse_keys(config::Table& table);

  // Returns another format in the same zone. Fails like from().
  Result<TimeFormat> with_format(std::string_view text) const;

  // Returns `malformed` when `text` does not follow the format or is beyond the year 9999.
  // TimeZone::to_utc() explains `repeats_after`.
  Result<std::int64_t> parse(std::string_view text,
                             std::optional<Duration>* repeats_after = nullptr) const;
  // Returns whether `text` is a local time, which means another moment in each zone.
  bool is_local(std::string_view text) const;

 private:
  enum class Kind : std::uint8_t { automatic, number, spreadsheet, text };
  Kind kind_ = Kind::automatic;
  TimeUnit unit_ = TimeUnit::by_size;
  TimeZone zone_;
  TimeParser parser_;
  std::string text_ = "auto";
  bool zone_unknown_ = false;
};

}  // namespace dunlin::formats
