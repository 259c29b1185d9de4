#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "dunlin/bytes.h"
#include "dunlin/result.h"

namespace dunlin {

// A time zone: maps each point in time to a UTC offset. Immutable and thread-safe.
class TimeZone {
 public:
  TimeZone() = default;  // constructs the zone UTC

  // Accepts a name of the system's tz database ("Europe/Berlin"), "local" for this machine's zone,
  // a fixed offset ("+01:00", "UTC-5", "UTC"; positive is east of Greenwich), or a POSIX rule
  // ("CET-1CEST,M3.5.0,M10.5.0/3"). Returns `not_found` for an unknown zone name and
  // `invalid_argument` for other bad input.
  static Result<TimeZone> from(std::string_view name);
  // Parses a file of the tz database (RFC 8536, version 2 or later). Returns `malformed` for other
  // data.
  static Result<TimeZone> parse(ByteView file);

  // Converts local time to UTC, both in seconds since 1970. For a time that repeats when daylight
  // saving ends, returns the first occurrence after `previous` (UTC), or else the first one. For a
  // skipped time, uses the offset from before the change.
  std::int64_t to_utc(std::int64_t local, std::optional<std::int64_t> previous = {}) const;
  // Returns the offset in seconds at a UTC time in seconds; positive east of Greenwich.
  std::int64_t offset_at(std::int64_t utc) const;

 private:
  // The rule for when daylight saving time starts or ends each year.
  struct Change {
    enum class Kind : std::uint8_t { month_week_day, day_of_year, day_without_leap } kind;
    int month = 0, week = 0, day = 0;
    std::int64_t second = 7200;  // when the clocks change, in seconds after local midnight
    std::int64_t in(std::int64_t year) const;  // returns the local time of the change in that year
  };
  struct Rule {
    std::int64_t standard = 0, summer = 0;
    std::optional<std::array<Change, 2>> changes;
    std::int64_t offset_at(std::int64_t utc) const;
  };
  struct Transition {
    std::int64_t utc, offset;
  };
  class RuleParser;

  std::int64_t first_ = 0;  // offset before the first transition
  std::vector<Transition> transitions_;
  std::optional<Rule> rule_;  // applies after the last transition
};

}  // namespace dunlin
