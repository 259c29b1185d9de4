#include "common/base/time/time_parser.h"

#include <cctz/time_zone.h>

#include <algorithm>

#include "common/base/text/text.h"

namespace dunlin {

namespace {

constexpr std::int64_t kSecondMicros = 1'000'000;
// The beginnings of the years 1 and 10000.
constexpr UtcMicros kYear1 = -62'135'596'800 * kSecondMicros;
constexpr UtcMicros kYear10000 = 253'402'300'800 * kSecondMicros;

// Returns the pattern of cctz for the variant of ISO 8601 that a text has, or "" if it has none.
std::string iso_pattern(std::string_view text, bool& has_offset) {
  std::string pattern = text.size() > 4 && text[4] == '/' ? "%E4Y/%m/%d" : "%E4Y-%m-%d";
  const std::size_t separator = text.find_first_of("Tt ");
  if (separator == text.npos) return pattern;
  const std::string_view time = text.substr(separator + 1);
  const std::size_t end = time.find_first_not_of("0123456789: ");
  const std::string_view clock = time.substr(0, time.substr(0, end).find_last_not_of(' ') + 1);
  // Refuse "10:3", which is more likely a text that was cut off than three minutes past ten.
  if (clock.size() < 4 || clock[clock.size() - 3] != ':') return "";
  has_offset = time.find_first_of("Zz+-") != time.npos;
  pattern += text[separator];
  pattern += std::ranges::count(clock, ':') == 1 ? " %H:%M" : " %H:%M:%E*S";
  return has_offset ? pattern + " %Ez" : pattern;
}

// Parses a text, and takes it for UTC if it has no offset.
std::optional<UtcMicros> parse_as_utc(const std::string& pattern, const std::string& text) {
  cctz::time_point<Duration> exact;
  if (!cctz::parse(pattern, text, cctz::utc_time_zone(), &exact)) return std::nullopt;
  return exact.time_since_epoch().count();
}

// Parses a text with a day of the year, which cctz ignores. Tries each number of the text in the
// place of %j. The pattern then matches only with the right one, and gives the first of January.
std::optional<UtcMicros> parse_with_day_of_year(const std::string& pattern,
                                                const std::string& text) {
  for (const std::size_t digits : {3U, 2U, 1U}) {
    for (std::size_t at = 0; at + digits <= text.size(); ++at) {
      const std::string number = text.substr(at, digits);
      const std::optional<unsigned> day = number_from<unsigned>(number);
      if (!day || *day == 0) continue;
      const std::optional<UtcMicros> january =
          parse_as_utc(std::string(pattern).replace(pattern.find("%j"), 2, number), text);
      if (!january) continue;
      // Add two days, because an offset may put the time into the year before.
      const cctz::civil_year year(cctz::civil_second() + (*january + 2 * kUtcDay) / kSecondMicros);
      if ((cctz::civil_day(year) + (*day - 1)).year() != year.year()) return std::nullopt;
      return *january + (*day - 1) * kUtcDay;
    }
  }
  return std::nullopt;
}

// Parses a text, also in the two spellings that cctz lacks: 23:59:59,5, and 24:00 for a day's end.
std::optional<UtcMicros> parse_leniently(const std::string& pattern, std::string text) {
  const bool by_number = pattern.find("%j") != pattern.npos && pattern.find("%d") == pattern.npos;
  const auto parse = by_number ? parse_with_day_of_year : parse_as_utc;
  if (const std::optional<UtcMicros> time = parse(pattern, text)) return time;
  if (const std::size_t comma = text.rfind(','); comma != text.npos) {
    std::string dotted = text;
    dotted[comma] = '.';
    if (const std::optional<UtcMicros> time = parse(pattern, dotted)) return time;
  }
  for (const std::string_view midnight : {"24:00", "24.00", "2400"}) {
    const std::size_t at = text.rfind(midnight);
    if (at == text.npos) continue;
    const std::optional<UtcMicros> time = parse(pattern, std::string(text).replace(at, 2, "00"));
    const bool is_hour = time && parse(pattern, std::string(text).replace(at, 2, "01")) ==
                                     *time + 3600 * kSecondMicros;
    if (is_hour && *time % (60 * kSecondMicros) == 0) return *time + kUtcDay;
  }
  return std::nullopt;
}

}  // namespace

std::optional<TimeParser> TimeParser::with_pattern(std::string_view pattern, TimeZone zone) {
  constexpr std::pair<char, const char*> kTranslated[] = {{'Y', "%E4Y"},       {'S', "%E*S"},
                                                          {'z', "%Ez"},        {'e', " %d"},
                                                          {'F', "%E4Y-%m-%d"}, {'T', "%H:%M:%E*S"}};
  if (pattern.find('%') == pattern.npos) return std::nullopt;
  TimeParser parser(std::move(zone));
  for (std::size_t i = 0; i < pattern.size(); ++i) {
    if (pattern[i] != '%') {
      parser.pattern_ += pattern[i];
      continue;
    }
    if (++i == pattern.size() ||
        std::string_view("YymdejHIMSbzFTp%").find(pattern[i]) == pattern.npos)
      return std::nullopt;
    const auto other =
        std::ranges::find(kTranslated, pattern[i], [](auto pair) { return pair.first; });
    parser.pattern_ += other != std::end(kTranslated) ? other->second : pattern.substr(i - 1, 2);
    parser.has_offset_ |= pattern[i] == 'z';
  }
  const auto has = [&](const char* field) {
    return parser.pattern_.find(field) != std::string::npos;
  };
  if (has("%j") && !has("%d") && (has("%m") || has("%b"))) return std::nullopt;
  return parser;
}

std::optional<UtcMicros> TimeParser::parse(std::string_view text,
                                           std::optional<Duration>* repeats_after) const {
  if (text.size() > 256 || text.find('\0') != text.npos) return std::nullopt;
  std::string spelled(text);
  if (text.size() > 3 && (pattern_.empty() || has_offset_)) {
    const std::string suffix = lower(text.substr(text.size() - 3));
    if (suffix == "utc" || suffix == "gmt") spelled.replace(text.size() - 3, 3, "Z");
  }
  bool has_offset = has_offset_;
  const std::string pattern = pattern_.empty() ? iso_pattern(spelled, has_offset) : pattern_;
  if (pattern.empty()) return std::nullopt;
  const std::optional<UtcMicros> time = parse_leniently(pattern, std::move(spelled));
  if (!time || *time < kYear1 || *time > kYear10000) return std::nullopt;
  if (has_offset) return time;
  const std::int64_t fraction = (*time - kYear1) % kSecondMicros;
  return zone_.to_utc((*time - fraction) / kSecondMicros, repeats_after) * kSecondMicros + fraction;
}

Result<UtcMicros> parse_time_argument(std::string_view text) {
  const std::optional<UtcMicros> time = text.find_first_not_of("0123456789") == text.npos
                                            ? number_from<UtcMicros>(text)
                                            : TimeParser().parse(text);
  for (const std::int64_t unit : {1, 1000, 1'000'000'000}) {
    const std::int64_t seconds = number_from<std::int64_t>(text).value_or(0) / unit;
    if (seconds < 1'200'000'000 || seconds >= 2'200'000'000) continue;
    return {Errc::invalid_argument, "a time is a number of microseconds, so " + std::string(text) +
                                        " means 1970 or the far future; write " +
                                        std::to_string(seconds) + "000000, or a date"};
  }
  if (time) return *time;
  return {Errc::invalid_argument,
          "'" + std::string(text) + "' is not a time such as '2026-11-22 10:30'"};
}

}  // namespace dunlin
