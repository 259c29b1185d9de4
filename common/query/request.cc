#include "common/query/request.h"

#include <algorithm>
#include <charconv>
#include <chrono>
#include <set>
#include <utility>

#include "common/base/text/units.h"
#include "common/query/sql/table_function.h"

namespace dunlin::query {

namespace {

constexpr std::int64_t kSecondMicros = 1'000'000;
constexpr std::int64_t kFirstMonday = 4 * kDayMicros;
// The time at which we ask a zone for its usual offset: 1 January 2026.
constexpr std::int64_t kUsualSecond = 1'767'225'600;

// Returns a remainder that is never negative.
std::int64_t floor_mod(std::int64_t a, std::int64_t b) {
  const std::int64_t rest = a % b;
  return rest < 0 ? rest + b : rest;
}

std::int64_t floor_div(std::int64_t a, std::int64_t b) {
  return a / b - (a % b < 0 ? 1 : 0);
}

// Converts between a local time and the number of its month since January 1970.
std::int64_t month_of(std::int64_t local) {
  const std::chrono::year_month_day date{std::chrono::sys_days(std::chrono::days(day_of(local)))};
  return (static_cast<int>(date.year()) - 1970) * 12 +
         static_cast<int>(static_cast<unsigned>(date.month())) - 1;
}
std::int64_t start_of_month(std::int64_t month) {
  const std::chrono::year_month_day date{
      std::chrono::year(static_cast<int>(1970 + floor_div(month, 12))),
      std::chrono::month(static_cast<unsigned>(floor_mod(month, 12) + 1)), std::chrono::day(1)};
  return std::chrono::sys_days(date).time_since_epoch().count() * kDayMicros;
}

// Returns the number in a text such as "3mo", or 0 if the text has another form.
int count_before(std::string_view text, std::string_view unit) {
  if (!text.ends_with(unit)) return 0;
  int count = 0;
  const char* const end = text.data() + text.size() - unit.size();
  return std::from_chars(text.data(), end, count).ptr == end && count > 0 && count <= 1000 ? count
                                                                                           : 0;
}

// Reads one option, and returns what kind of option it is.
Result<std::string> read_option(const std::string& text, SeriesRequest& request,
                                std::optional<TimeZone>& zone) {
  if (text == "stored") {
    request.stored = true;
    return text;
  }
  if (text.starts_with("hold=")) {
    DUNLIN_ASSIGN(request.hold, parse_length(text.substr(5)));
    return std::string("hold");
  }
  if (text.starts_with("by=")) {
    request.group_by = text == "by=" ? std::vector<std::string>() : field_names(text.substr(3));
    return std::string("by");
  }
  if (text.starts_with("fill=") || parse_fill(text).ok()) {
    DUNLIN_ASSIGN(request.fill, parse_fill(text.substr(text.starts_with("fill=") ? 5 : 0)));
    return std::string("fill");
  }
  if (const Result<Aggregate> aggregate = parse_aggregate(text);
      aggregate.ok() || text.find('(') != std::string::npos) {
    if (!aggregate.ok()) return aggregate.error();
    request.aggregates.push_back(*aggregate);
    return std::string("the aggregate");
  }
  const Result<TimeZone> named = TimeZone::from(text);
  if (named.ok()) {
    zone = *named;
    return std::string("the time zone");
  }
  if (text.find('/') != std::string::npos) return {Errc::invalid_argument, named.error().context};
  return {Errc::invalid_argument,
          "'" + text + "' is not an aggregate (" + aggregate_names() +
              "), a fill (null, previous or linear), a time zone, hold=DURATION or by=TAG"};
}

}  // namespace

TimeSpan SeriesRequest::bucket_at(UtcMicros time) const {
  if (!edges.empty()) {
    const auto next = std::ranges::upper_bound(edges, time);
    return {next == edges.begin() ? INT64_MIN : next[-1],
            next == edges.end() ? INT64_MAX : *next - 1};
  }
  if ((!zone && months == 0 && !from_monday) || is_open_end(time)) {
    std::int64_t rest = floor_mod(time, bucket);
    if (offset != 0) rest = floor_mod(rest - offset, bucket);
    TimeSpan around;
    if (__builtin_sub_overflow(time, rest, &around.first)) around.first = INT64_MIN;
    if (__builtin_add_overflow(time, bucket - 1 - rest, &around.last)) around.last = INT64_MAX;
    return around;
  }
  const std::int64_t origin = from_monday ? kFirstMonday : 0;
  // Returns the UTC at which the bucket with this number begins.
  const auto start = [&](std::int64_t number) {
    const std::int64_t shown =
        months > 0 ? start_of_month(number * months) : number * bucket + origin;
    if (!zone) return shown + offset;
    return zone->to_utc(floor_div(shown, kSecondMicros)) * kSecondMicros +
           floor_mod(shown, kSecondMicros) + offset;
  };
  const std::int64_t clock =
      time - offset + (zone ? zone->offset_at(time / kSecondMicros) * kSecondMicros : 0);
  std::int64_t number =
      months > 0 ? floor_div(month_of(clock), months) : floor_div(clock - origin, bucket);
  // The guess may be wrong near a change of the clocks.
  UtcMicros first = start(number), next = start(number + 1);
  while (first > time) next = std::exchange(first, start(--number));
  while (next <= time) first = std::exchange(next, start(++number + 1));
  return {first, next - 1};
}

std::int64_t SeriesRequest::start_of(UtcMicros time) const {
  return bucket == 0 ? 0 : bucket_at(time).first;
}

bool SeriesRequest::has_whole_hours(UtcMicros time) const {
  if (bucket % kHourMicros != 0 || offset % kHourMicros != 0) return false;
  if (!zone) return true;
  // Daylight saving may move the clocks by half an hour, so look at the other season too.
  const std::int64_t second = is_open_end(time) ? kUsualSecond : time / kSecondMicros;
  return zone->offset_at(second) % 3600 == 0 && zone->offset_at(second + 182 * 86'400) % 3600 == 0;
}

Result<void> SeriesRequest::set_buckets(std::string_view length,
                                        const std::optional<TimeZone>& in) {
  months = count_before(length, "mo") + 12 * count_before(length, "y");
  from_monday = count_before(length, "w") > 0;
  const Result<std::int64_t> micros = months > 0 ? 31 * kDayMicros * months : parse_length(length);
  if (!micros.ok()) {
    return {Errc::invalid_argument,
            "'" + std::string(length) + "' is not a bucket such as '15m', '1h', '1d' or '1mo'"};
  }
  if (*micros % 1000 != 0)
    return {Errc::invalid_argument, "a bucket is a whole number of milliseconds"};
  bucket = *micros;
  set_zone(in);
  return {};
}

void SeriesRequest::set_zone(const std::optional<TimeZone>& in) {
  local = in;
  // Short buckets keep their length when the clocks change. Hours cannot where the clocks move by
  // half an hour, as on Lord Howe Island.
  const bool moves_by_hours =
      !local ||
      (local->offset_at(kUsualSecond) - local->offset_at(kUsualSecond + 182 * 86'400)) % 3600 == 0;
  const bool is_short = bucket < kHourMicros || (bucket == kHourMicros && moves_by_hours);
  zone = is_short ? std::nullopt : local;
  offset = is_short && local ? -local->offset_at(kUsualSecond) * kSecondMicros % bucket : 0;
}

bool select_buckets(SeriesRequest& request) {
  if (request.bucket == 0) return true;
  if (request.time_min != INT64_MIN) {
    const TimeSpan first = request.bucket_at(request.time_min);
    if (first.first != request.time_min && __builtin_add_overflow(first.last, 1, &request.time_min))
      return false;
  }
  request.time_max = request.bucket_at(request.time_max).last;
  return request.time_min <= request.time_max;
}

Result<std::int64_t> parse_length(std::string_view text) {
  // Limit the length, so that adding it to a timestamp does not overflow.
  const Result<Duration> length = parse_duration(text, Duration(1LL << 61));
  if (length.ok() && length->count() > 0) return length->count();
  return {Errc::invalid_argument,
          "'" + std::string(text) + "' is not a duration such as '15m' or '1h'"};
}

Result<SeriesRequest::Fill> parse_fill(std::string_view text) {
  if (text == "null") return SeriesRequest::Fill::null;
  if (text == "previous") return SeriesRequest::Fill::previous;
  if (text == "linear") return SeriesRequest::Fill::linear;
  return {Errc::invalid_argument,
          "fill is null, previous or linear, not '" + std::string(text) + "'"};
}

Result<void> read_arguments(std::string_view bucket, const std::vector<std::string>& options,
                            SeriesRequest& request) {
  std::optional<TimeZone> zone;
  std::set<std::string> given;
  for (const std::string& option : options) {
    DUNLIN_ASSIGN(const std::string kind, read_option(option, request, zone));
    if (!given.insert(kind).second)
      return {Errc::invalid_argument, "the arguments give " + kind + " twice"};
  }
  if (!bucket.empty()) return request.set_buckets(bucket, zone);
  if (zone || request.fill != SeriesRequest::Fill::none)
    return {Errc::invalid_argument, "a time zone and a fill need buckets, such as '1d'"};
  return {};
}

}  // namespace dunlin::query
