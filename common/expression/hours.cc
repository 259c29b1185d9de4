#include "common/expression/hours.h"

#include <algorithm>

#include "common/base/text/text.h"

namespace dunlin::expression {

namespace {

constexpr int kDayMinutes = 24 * 60;

Error bad_hours() {
  return {Errc::invalid_argument,
          "write the hours like \"between 22:00 and 06:00 on Mon-Fri,Sun in Europe/Berlin\""};
}

std::string_view take_part(std::string_view& rest) {
  const std::string_view word = rest.substr(0, rest.find(' '));
  rest.remove_prefix(std::min(rest.find_first_not_of(' ', word.size()), rest.size()));
  return word;
}

bool take_keyword(std::string_view& rest, const std::string& word) {
  return rest.starts_with(word + " ") && !take_part(rest).empty();
}

Result<int> take_minute(std::string_view& rest) {
  const std::string_view text = take_part(rest);
  const std::size_t colon = text.find(':');
  if (colon > 2 || text.size() != colon + 3) return bad_hours();
  const auto hour = number_from<std::uint8_t>(text.substr(0, colon)),
             minute = number_from<std::uint8_t>(text.substr(colon + 1));
  if (!hour || !minute || *minute > 59 || *hour * 60 + *minute > kDayMinutes) return bad_hours();
  return (*hour * 60 + *minute) % kDayMinutes;
}

Result<unsigned> day_called(std::string_view text) {
  constexpr std::string_view kDays[] = {"monday", "tuesday",  "wednesday", "thursday",
                                        "friday", "saturday", "sunday"};
  for (unsigned day = 0; day < 7; ++day) {
    if (lower(text) == kDays[day] || lower(text) == kDays[day].substr(0, 3)) return day;
  }
  return bad_hours();
}

Result<unsigned> take_days(std::string_view& rest) {
  std::string list(take_part(rest));
  while (list.ends_with(',') && !rest.empty()) list += take_part(rest);
  unsigned days = 0;
  for (std::size_t at = 0, end = 0; at <= list.size(); at = end + 1) {
    end = std::min(list.find(',', at), list.size());
    const std::string item = list.substr(at, end - at);
    DUNLIN_ASSIGN(unsigned day, day_called(item.substr(0, item.find('-'))));
    DUNLIN_ASSIGN(const unsigned last, day_called(item.substr(item.find('-') + 1)));
    for (; day != last; day = (day + 1) % 7) days |= 1U << day;
    days |= 1U << last;
  }
  return days;
}

}  // namespace

Result<std::optional<Hours>> Hours::parse(std::string_view& rest) {
  const std::size_t size = rest.size();
  Hours hours;
  if (take_keyword(rest, "between")) {
    DUNLIN_ASSIGN(hours.from, take_minute(rest));
    if (!take_keyword(rest, "and")) return bad_hours();
    DUNLIN_ASSIGN(hours.to, take_minute(rest));
  }
  if (take_keyword(rest, "on")) {
    DUNLIN_ASSIGN(hours.days, take_days(rest));
  }
  if (rest.size() == size) return std::optional<Hours>();
  if (take_keyword(rest, "in")) {
    const std::string_view name = take_part(rest);
    if (name == "local") return bad_hours();  // each node would have its own
    const Result<TimeZone> zone = TimeZone::from(name);
    if (!zone.ok()) return {Errc::invalid_argument, zone.error().context};
    hours.zone = *zone;
    hours.names_zone = true;
  }
  return std::optional(hours);
}

bool Hours::has_room_for(Duration length) const {
  if (from != to) return length < std::chrono::minutes((to - from + kDayMinutes) % kDayMinutes);
  int in_a_row = 0;
  for (unsigned run = days | days << 7; run != 0; run &= run << 1) ++in_a_row;
  return length < std::chrono::days(std::min(in_a_row, 7));
}

Hours::Period Hours::period_at(UtcMicros time) const {
  constexpr std::int64_t kSecond = 1'000'000;
  const std::int64_t second = std::clamp(time, 9 * kUtcDay, kLatestUtc) / kSecond;
  const std::int64_t today = (second + zone.offset_at(second)) / (kDayMinutes * 60);
  const auto at = [this](std::int64_t day, int minute) {
    return zone.to_utc((day * kDayMinutes + minute) * 60) * kSecond;
  };
  const auto applies = [this](std::int64_t day) {
    return (days >> (day + 3) % 7 & 1U) != 0;  // 1970 began on a Thursday
  };
  const auto end_of = [&](std::int64_t day) { return at(to > from ? day : day + 1, to); };
  // A change of the clocks may skip a whole period.
  std::int64_t first = today - 1;
  while (!applies(first) || end_of(first) <= std::max(second * kSecond, at(first, from))) ++first;
  std::int64_t last = first;
  while (from == to && first > today - 8 && applies(first - 1)) --first;
  while (from == to && last < today + 8 && applies(last + 1)) ++last;
  return {at(first, from), end_of(last)};
}

}  // namespace dunlin::expression
