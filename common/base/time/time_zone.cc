#include "common/base/time/time_zone.h"

#include <cctz/time_zone.h>

#include <cstdio>
#include <filesystem>
#include <string>

namespace dunlin {

namespace {

constexpr std::int64_t kDaySeconds = 86400;

// A POSIX rule such as "CET-1CEST,M3.5.0,M10.5.0/3". It gives daylight saving time to devices that
// have no tz database. cctz reads such rules only as a part of that database.
struct PosixRule {
  // The day and the local time at which the clocks change.
  struct Change {
    char kind = 0;  // 'M': by month, week and weekday; 'J': by day without February 29; 0: by day
    int month = 0, week = 0, day = 0, second = 7200;

    std::int64_t in(cctz::year_t year) const {
      cctz::civil_day date = cctz::civil_day(year) + day;
      if (kind == 'J') date = day < 60 ? date - 1 : cctz::civil_day(year, 3, day - 59);
      if (kind == 'M') {
        const auto weekday = static_cast<cctz::weekday>((day + 6) % 7);
        date = cctz::next_weekday(cctz::civil_day(year, month, 0), weekday) + (week - 1) * 7;
        if (date.month() != month) date -= 7;
      }
      return cctz::civil_second(date) - cctz::civil_second() + second;
    }
  };
  int standard = 0, summer = 0;  // seconds east of Greenwich
  Change start, end;

  std::int64_t offset_at(std::int64_t utc) const {
    const cctz::year_t year = (cctz::civil_second() + utc + standard).year();
    const std::int64_t from = start.in(year)-standard;
    const std::int64_t to = end.in(year)-summer;
    const bool within = from < to ? utc >= from && utc < to : utc >= from || utc < to;
    return within ? summer : standard;
  }
};

// If the text matches a pattern of scanf that ends with %n, moves `text` past the match.
bool scan(const char*& text, const char* pattern, auto*... numbers) {
  int used = 0;
  std::sscanf(text, pattern, numbers..., &used);
  text += used;
  return used > 0;
}

// Reads [+-]h[:mm[:ss]].
bool scan_hours(const char*& text, int& seconds) {
  const int sign = *text == '-' ? -1 : 1;
  int h = 0, m = 0, s = 0;
  if (!scan(text, "%4d%n", &h) || h < -167 || h > 167) return false;
  if (scan(text, ":%2d%n", &m)) scan(text, ":%2d%n", &s);
  seconds = h * 3600 + sign * (m * 60 + s);
  return m >= 0 && m < 60 && s >= 0 && s < 60;
}

bool scan_change(const char*& text, PosixRule::Change& out) {
  bool valid = false;
  if (scan(text, ",M%2d.%1d.%1d%n", &out.month, &out.week, &out.day)) {
    out.kind = 'M';
    valid = out.month >= 1 && out.month <= 12 && out.week >= 1 && out.week <= 5 && out.day <= 6;
  } else if (scan(text, ",J%3d%n", &out.day)) {
    out.kind = 'J';
    valid = out.day >= 1 && out.day <= 365;
  } else {
    valid = scan(text, ",%3d%n", &out.day) && out.day >= 0 && out.day <= 365;
  }
  return valid && (!scan(text, "/%n") || scan_hours(text, out.second));
}

std::optional<PosixRule> parse_posix_rule(const std::string& rule_text) {
  const char* text = rule_text.c_str();
  const auto name = [&] { return scan(text, "<%*[^>]>%n") || scan(text, "%*[A-Za-z]%n"); };
  PosixRule rule;
  int west = 0;
  if (!name() || !scan_hours(text, west) || !name()) return std::nullopt;
  rule.standard = -west;
  west -= 3600;
  if (*text != ',' && !scan_hours(text, west)) return std::nullopt;
  rule.summer = -west;
  if (!scan_change(text, rule.start) || !scan_change(text, rule.end)) return std::nullopt;
  return text == rule_text.c_str() + rule_text.size() ? std::optional(rule) : std::nullopt;
}

// Reads "+1", "+01:00" or "+0100" as a rule whose offset never changes.
std::optional<PosixRule> parse_fixed_offset(std::string offset) {
  if (offset.size() == 5 && offset.find(':') == std::string::npos) offset.insert(3, 1, ':');
  const char* text = offset.c_str();
  int east = 0;
  if (!scan_hours(text, east) || text != offset.c_str() + offset.size()) return std::nullopt;
  return PosixRule{east, east};
}

}  // namespace

struct TimeZone::Rules {
  std::optional<PosixRule> posix;
  cctz::time_zone named = {};  // applies if there is no POSIX rule
};

std::int64_t TimeZone::offset_at(std::int64_t utc) const {
  if (rules_ == nullptr) return 0;
  if (rules_->posix) return rules_->posix->offset_at(utc);
  return rules_->named.lookup(cctz::time_point<cctz::seconds>(cctz::seconds(utc))).offset;
}

std::int64_t TimeZone::to_utc(std::int64_t local, std::optional<Duration>* repeats_after) const {
  // Assumes that a zone's UTC offset changes at most once in two days, by a few hours at most.
  const std::int64_t before = offset_at(local - kDaySeconds),
                     after = offset_at(local + kDaySeconds);
  const std::int64_t first = local - before, second = local - after;
  const bool first_fits = offset_at(first) == before, second_fits = offset_at(second) == after;
  if (repeats_after != nullptr && first < second)
    *repeats_after = std::chrono::seconds(first_fits && second_fits ? second - first : 0);
  return second_fits && !first_fits ? second : first;
}

Result<TimeZone> TimeZone::from(std::string_view name) {
  const bool plain =
      name.find_first_not_of(
          "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-+/") == name.npos;
  const std::string shown = plain ? '"' + std::string(name) + '"' : "this";
  const Error invalid{Errc::invalid_argument,
                      shown +
                          " is not a time zone, such as \"Europe/Berlin\", \"+01:00\" or "
                          "\"CET-1CEST,M3.5.0,M10.5.0/3\""};
  TimeZone zone;
  if (name == "UTC" || name == "GMT") return zone;
  const std::string_view offset =
      name.substr(name.starts_with("UTC") || name.starts_with("GMT") ? 3 : 0);
  const bool is_rule = name.find(',') != name.npos;
  Rules rules;
  if (is_rule || offset.starts_with('+') || offset.starts_with('-')) {
    rules.posix =
        is_rule ? parse_posix_rule(std::string(name)) : parse_fixed_offset(std::string(offset));
    if (!rules.posix) return invalid;
  } else {
    if (name.empty() || !plain || name.front() == '/') return invalid;
    // cctz remembers every name that it was asked for. So give it only the real paths of files, of
    // which there are few, however many spellings a hostile query tries.
    std::error_code missing;
    const std::filesystem::path file = std::filesystem::canonical(
        name == "local" ? "/etc/localtime" : "/usr/share/zoneinfo/" + std::string(name), missing);
    if (missing || !cctz::load_time_zone(file, &rules.named))
      return {Errc::not_found, shown + " is a time zone unknown to this system" +
                                   (std::filesystem::exists("/usr/share/zoneinfo/Europe", missing)
                                        ? "; write it like Europe/Berlin"
                                        : ", whose package tzdata is missing")};
  }
  zone.rules_ = std::make_shared<const Rules>(rules);
  return zone;
}

std::string local_zone_name() {
  std::error_code missing;
  const std::string path = std::filesystem::canonical("/etc/localtime", missing);
  const std::size_t at = path.find("zoneinfo/");
  return at == path.npos ? "" : path.substr(at + 9);
}

}  // namespace dunlin
