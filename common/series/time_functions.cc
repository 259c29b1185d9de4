#include "common/series/time_functions.h"

#include <cmath>
#include <cstdio>

#include "common/base/time_parser.h"
#include "common/base/wall_clock.h"

namespace dunlin::series {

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
  if (sqlite3_value_numeric_type(values[0]) == SQLITE_TEXT)
    return refuse(out, "time_text() takes microseconds; time_of() reads a text");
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

void time_of_function(sqlite3_context* out, int given, sqlite3_value** values) {
  if (sqlite3_value_type(values[0]) == SQLITE_NULL) return;
  const Result<TimeZone> zone = zone_of(2, given, values);
  if (!zone.ok()) return refuse(out, zone.error().context);
  const std::string text = argument(values[0]);
  const std::optional<UtcMicros> time = TimeParser(*zone).parse(text);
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

}  // namespace dunlin::series
