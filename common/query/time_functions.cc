#include "common/query/time_functions.h"

#include <chrono>
#include <cmath>
#include <cstdio>

#include "common/base/time_zone.h"
#include "common/base/wall_clock.h"

namespace dunlin::query {

namespace {

constexpr std::int64_t kMicrosPerSecond = 1'000'000;

std::string argument(sqlite3_value* value) {
  const auto* text = reinterpret_cast<const char*>(sqlite3_value_text(value));
  return text == nullptr ? "" : text;
}

void refuse(sqlite3_context* out, const std::string& why) {
  sqlite3_result_error(out, why.c_str(), static_cast<int>(why.size()));
}

// Parses the time zone that an SQL function takes as its optional last argument. Returns UTC if the
// caller omitted that argument.
Result<TimeZone> zone_of(int count, int given, sqlite3_value** values) {
  return given == count ? TimeZone::from(argument(values[count - 1])) : TimeZone();
}

void now_function(sqlite3_context* out, int, sqlite3_value**) {
  sqlite3_result_int64(out, utc_now());
}

template <std::int64_t seconds>
void length_function(sqlite3_context* out, int, sqlite3_value** values) {
  if (sqlite3_value_type(values[0]) == SQLITE_NULL) return;
  const double micros =
      sqlite3_value_double(values[0]) * static_cast<double>(seconds * kMicrosPerSecond);
  if (!(std::fabs(micros) < 9e18)) return refuse(out, "the duration is longer than 290,000 years");
  sqlite3_result_int64(out, std::llround(micros));
}

void time_text_function(sqlite3_context* out, int given, sqlite3_value** values) {
  if (sqlite3_value_type(values[0]) == SQLITE_NULL) return;
  const Result<TimeZone> zone = zone_of(2, given, values);
  if (!zone.ok()) return refuse(out, zone.error().context);
  const std::int64_t time = sqlite3_value_int64(values[0]);
  const std::int64_t offset = zone->offset_at(time / kMicrosPerSecond);
  std::int64_t local = 0;
  if (__builtin_add_overflow(time, offset * kMicrosPerSecond, &local)) local = time;
  std::string text = utc_text(local);
  if (offset != 0) {
    char suffix[16];
    const std::int64_t minutes = std::abs(offset) / 60;
    std::snprintf(suffix, sizeof suffix, "%c%02d:%02d", offset < 0 ? '-' : '+',
                  static_cast<int>(minutes / 60), static_cast<int>(minutes % 60));
    text.replace(text.size() - 1, 1, suffix);
  }
  sqlite3_result_text(out, text.data(), static_cast<int>(text.size()), SQLITE_TRANSIENT);
}

// Parses a timestamp of the form "2026-11-22[(T| )10:30[:00[.250]]][Z|+01:00]".
std::optional<UtcMicros> time_in(const std::string& text, const TimeZone& zone) {
  int year = 0, month = 0, day = 0, hour = 0, minute = 0, used = 0;
  double second = 0;
  const char* at = text.c_str();
  if (std::sscanf(at, "%4d-%2d-%2d%n", &year, &month, &day, &used) != 3) return std::nullopt;
  at += used;
  if (*at == 'T' || *at == ' ') {
    if (std::sscanf(++at, "%2d:%2d%n", &hour, &minute, &used) != 2) return std::nullopt;
    at += used;
    if (*at == ':') {
      if (std::sscanf(at, ":%lf%n", &second, &used) != 1) return std::nullopt;
      at += used;
    }
  }
  const std::chrono::year_month_day date{std::chrono::year(year),
                                         std::chrono::month(static_cast<unsigned>(month)),
                                         std::chrono::day(static_cast<unsigned>(day))};
  const bool clock =
      hour >= 0 && hour <= 24 && minute >= 0 && minute < 60 && second >= 0 && second < 61;
  if (!date.ok() || !clock) return std::nullopt;
  const std::int64_t whole =
      std::chrono::sys_days(date).time_since_epoch().count() * 86'400 + hour * 3'600 + minute * 60;
  const std::int64_t micros = std::llround(second * kMicrosPerSecond);
  if (*at == 0) return zone.to_utc(whole) * kMicrosPerSecond + micros;
  if (std::string_view(at) == "Z") return whole * kMicrosPerSecond + micros;
  const Result<TimeZone> named =
      *at == '+' || *at == '-' ? TimeZone::from(at) : Result<TimeZone>(Error{Errc::malformed, at});
  if (!named.ok()) return std::nullopt;
  return named->to_utc(whole) * kMicrosPerSecond + micros;
}

void time_of_function(sqlite3_context* out, int given, sqlite3_value** values) {
  if (sqlite3_value_type(values[0]) == SQLITE_NULL) return;
  const Result<TimeZone> zone = zone_of(2, given, values);
  if (!zone.ok()) return refuse(out, zone.error().context);
  const std::string text = argument(values[0]);
  const std::optional<UtcMicros> time = time_in(text, *zone);
  if (!time) return refuse(out, "'" + text + "' is not a time such as '2026-11-22 10:30'");
  sqlite3_result_int64(out, *time);
}

}  // namespace

Result<void> register_time_functions(storage::Connection& db) {
  struct Function {
    const char* name;
    int arguments;
    void (*call)(sqlite3_context*, int, sqlite3_value**);
  };
  for (const auto& [name, arguments, call] :
       {Function{"now", 0, now_function}, Function{"minutes", 1, length_function<60>},
        Function{"hours", 1, length_function<3'600>}, Function{"days", 1, length_function<86'400>},
        Function{"time_text", 1, time_text_function}, Function{"time_text", 2, time_text_function},
        Function{"time_of", 1, time_of_function}, Function{"time_of", 2, time_of_function}}) {
    const int constant = arguments == 0 ? 0 : SQLITE_DETERMINISTIC;
    if (sqlite3_create_function_v2(db.raw(), name, arguments,
                                   SQLITE_UTF8 | SQLITE_INNOCUOUS | constant, nullptr, call,
                                   nullptr, nullptr, nullptr) != SQLITE_OK)
      return storage::sqlite_error(db.raw(), std::string("cannot register the function ") + name);
  }
  return {};
}

}  // namespace dunlin::query
