#include "common/formats/time_format.h"

#include <algorithm>
#include <cmath>
#include <ctime>
#include <optional>
#include <utility>

#include "common/base/config/tree.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/reading.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

constexpr std::int64_t kMicrosPerSecond = 1'000'000;
// Limits times to the years -9999 to 9999, so that sums and differences never overflow.
constexpr std::int64_t kMicrosMax = 253'402'300'800 * kMicrosPerSecond;

// Rewrites a date without separators as ISO 8601: YYYYMMDD, optionally followed by HHMM or HHMMSS.
// Returns "" beyond the years 1800 to 2099, so that a recent Unix time is not mistaken for a date.
std::string iso_from_compact(std::string_view text) {
  const bool fits = (text.size() == 8 || text.size() == 12 || text.size() == 14) &&
                    text.find_first_not_of("0123456789") == text.npos && text >= "1800" &&
                    text < "2100";
  if (!fits) return "";
  std::string iso(text.substr(0, 4));
  for (std::size_t at = 4; at < text.size(); at += 2) {
    iso += at < 8 ? '-' : at == 8 ? 'T' : ':';
    iso += text.substr(at, 2);
  }
  return iso;
}

// Rewrites the days of a spreadsheet as ISO 8601 without a zone. Returns "" for other texts.
std::string iso_from_days(std::string_view text) {
  constexpr double kDayOf1970 = 25'569, kDayMax = 200'000, kMillisPerDay = 86'400'000;
  std::string number(text);
  std::ranges::replace(number, ',', '.');
  const double days = parse_real(number).value_or(0);
  if (days < 1 || days > kDayMax) return "";
  std::string iso = utc_text(std::llround((days - kDayOf1970) * kMillisPerDay) * 1000);
  iso.pop_back();
  return iso;
}

TimeUnit unit_of(DecimalNumber count) {
  double size = std::fabs(static_cast<double>(count.mantissa));
  for (int i = 0; i < count.decimals; ++i) size /= 10;
  if (size < 1e11) return TimeUnit::seconds;
  if (size < 1e14) return TimeUnit::millis;
  return size < 1e17 ? TimeUnit::micros : TimeUnit::nanos;
}

// Looks at each season, because London has UTC only in winter. The C library also knows TZ.
bool machine_is_outside_utc() {
  constexpr std::time_t kSeason = std::time_t{91} * 86'400;
  ::tzset();
  for (std::time_t time = std::time(nullptr), end = time + 4 * kSeason; time < end;
       time += kSeason) {
    std::tm local{};
    if (::localtime_r(&time, &local) != nullptr && local.tm_gmtoff != 0) return true;
  }
  return false;
}

// Accepts the name "dateutc" and the pattern "%FT%TZ", but not "Time, GMT-07:00".
bool says_utc(const std::string& name, const std::string& pattern) {
  const std::string both = lower(name + " " + pattern) + " ";
  const std::size_t at = std::min(both.find("utc"), both.find("gmt"));
  return pattern.ends_with('Z') || (at != both.npos && both[at + 3] != '+' && both[at + 3] != '-');
}

}  // namespace

Result<std::int64_t> micros_from(DecimalNumber count, TimeUnit unit) {
  if (unit == TimeUnit::by_size) unit = unit_of(count);
  int shift = static_cast<int>(unit) - count.decimals;
  std::int64_t micros = count.mantissa;
  bool fits = true;
  for (; shift > 0 && fits; --shift) {
    fits = !__builtin_mul_overflow(micros, std::int64_t{10}, &micros);
  }
  for (; shift < 0; ++shift) micros = micros / 10 - (micros % 10 < 0 ? 1 : 0);
  if (!fits || micros >= kMicrosMax || micros <= -kMicrosMax) {
    return {Errc::malformed, "a time beyond the year 9999"};
  }
  return micros;
}

TimeFormat TimeFormat::from(config::Table& table, const std::string& time_default) {
  Result<TimeZone> zone = TimeZone::from(table.text("timezone", "UTC"));
  if (!zone.ok()) table.add_error("timezone", zone.error().context);
  Result<TimeFormat> format =
      from(table.text("time_format", "auto"), zone.ok() ? *std::move(zone) : TimeZone());
  if (format.ok()) {
    // The reader of the format asks for this key, and reports its mistakes.
    const config::Tree* const time = table.has("time") ? table.tree()->find("time") : nullptr;
    format->zone_unknown_ = !table.has("timezone") &&
                            !says_utc(time == nullptr ? time_default : time->text, format->text_) &&
                            machine_is_outside_utc();
    return *std::move(format);
  }
  table.reject("time_format", format.error().context);
  return {};
}

void TimeFormat::refuse_keys(config::Table& table) {
  if (table.has("time_format")) table.add_error("time_format", "has no effect without `time`");
}

Result<TimeFormat> TimeFormat::from(std::string_view text, TimeZone zone) {
  constexpr std::pair<std::string_view, TimeUnit> kNumbers[] = {{"unix", TimeUnit::seconds},
                                                                {"unix_ms", TimeUnit::millis},
                                                                {"unix_us", TimeUnit::micros},
                                                                {"unix_ns", TimeUnit::nanos}};
  TimeFormat format;
  format.zone_ = zone;
  format.parser_ = TimeParser(zone);
  format.text_ = text;
  if (text == "auto") return format;
  if (text == "iso8601" || text == "spreadsheet") {
    format.kind_ = text == "iso8601" ? Kind::text : Kind::spreadsheet;
    return format;
  }
  for (const auto& [name, unit] : kNumbers) {
    if (name != text) continue;
    format.kind_ = Kind::number;
    format.unit_ = unit;
    return format;
  }
  if (const std::optional<TimeParser> parser = TimeParser::with_pattern(text, std::move(zone))) {
    format.kind_ = Kind::text;
    format.parser_ = *parser;
    return format;
  }
  if (text.find('%') != text.npos)
    return {Errc::invalid_argument, "the time format " + excerpt(text) + " has an unknown % part"};
  return {Errc::invalid_argument,
          "unknown time format " + excerpt(text) +
              " (auto, unix, unix_ms, unix_us, unix_ns, iso8601, spreadsheet or a pattern "
              "such as \"%Y-%m-%d %H:%M:%S\")"};
}

Result<TimeFormat> TimeFormat::with_format(std::string_view text) const {
  DUNLIN_ASSIGN(TimeFormat other, from(text, zone_));
  other.zone_unknown_ = zone_unknown_;
  return other;
}

bool TimeFormat::is_local(std::string_view text) const {
  if (kind_ == Kind::number) return false;
  static const TimeZone kOther = TimeZone::from("+01:00").value();
  const Result<std::int64_t> in_utc = from(text_).value().parse(text);
  return in_utc.ok() && from(text_, kOther).value().parse(text).value_or(*in_utc) != *in_utc;
}

Result<std::int64_t> TimeFormat::parse(std::string_view text,
                                       std::optional<Duration>* repeats_after) const {
  text = without_blanks(text);
  if (zone_unknown_ && repeats_after != nullptr && is_local(text)) *repeats_after = kZoneUnknown;
  const std::string iso = kind_ == Kind::automatic     ? iso_from_compact(text)
                          : kind_ == Kind::spreadsheet ? iso_from_days(text)
                                                       : "";
  if (!iso.empty()) {
    if (const auto time = parser_.parse(iso, repeats_after)) return *time;
  }
  if (kind_ == Kind::automatic || kind_ == Kind::number) {
    // Do not use a double, which cannot hold 1700000000.123456 exactly.
    if (const auto number = parse_decimal(text)) return micros_from(*number, unit_);
  }
  if (kind_ != Kind::number) {
    if (const auto time = parser_.parse(text, repeats_after)) return *time;
  }
  return {Errc::malformed, excerpt(text) + " is not a time in the expected format"};
}

}  // namespace dunlin::formats
