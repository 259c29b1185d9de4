#include "common/ingest/repeated_hour.h"

#include <cstdlib>
#include <istream>
#include <ostream>
#include <utility>

#include "common/base/time/wall_clock.h"

namespace dunlin::ingest {

namespace {

constexpr std::size_t kLocalSeriesMax = 16'384;
constexpr std::int64_t kPromptMicros = 300'000'000;  // covers the delay and a sensor's clock error
constexpr std::int64_t kJitterMicros = 60'000'000;  // readings may overtake each other by this much

}  // namespace

std::size_t series_hash_of(const formats::Reading& reading) {
  const std::hash<std::string> hash;
  std::size_t sum = hash(reading.stream);
  for (const formats::NamedValue& value : reading.values) {
    if (value.is_tag() && !value.text.empty()) sum += hash(value.field.name + '=' + value.text);
  }
  return sum;
}

bool RepeatedHour::Series::takes_second(UtcMicros first, std::int64_t shift,
                                        std::optional<UtcMicros> now) const {
  const UtcMicros second = first + shift;
  if (now) {
    if (std::abs(*now - first) < shift / 2) return false;
    if (rows == 0) return *now > second - kPromptMicros && *now < second + shift / 2;
    // A backlog arrives faster than its times advance, and may be late by just one hour.
    const bool backlog = arrival && 2 * (*now - *arrival) < first - last;
    if (!backlog && std::abs(*now - second) < kPromptMicros) return true;
  }
  if (rows == 0) return false;
  // The series has passed the change when its local time steps back. In an hourly series, the local
  // time only stands still.
  const std::int64_t back = descending ? second - last : last - first;
  const bool hourly = std::abs(step) > shift * 3 / 4 && rows >= rows_before;
  const bool passed =
      hourly ? back > -kJitterMicros : back > kJitterMicros || (step == 0 && back == 0);
  return passed != descending;
}

void RepeatedHour::resolve(formats::Reading& reading, std::optional<UtcMicros> arrival) {
  const std::optional<Duration> shift = std::exchange(reading.repeats_after, std::nullopt);
  if (!shift || *shift == formats::kZoneUnknown || !reading.time_us) return;
  UtcMicros& time = *reading.time_us;
  const std::size_t key = series_hash_of(reading);
  if (series_.size() == kLocalSeriesMax && !series_.contains(key)) {
    series_.erase(series_.begin());
    if (shift->count() > 0)
      reading.complain({Errc::too_large,
                        "too many series have local times in the repeated hour, so this time may "
                        "be an hour early"});
  }
  Series& series = series_[key];
  if (std::abs(time - series.last) > 2 * kUtcDay) series = {};
  if (shift->count() > 0) {
    // Only a series that enters the hour from later times can have the newest reading first.
    if (!series.in_hour)
      series.descending = series.step <= 0 && series.last > time + shift->count();
    if (series.takes_second(time, shift->count(), arrival)) time += shift->count();
  }
  if (series.rows > 0 && time != series.last) {
    series.step = time - series.last;
    series.rows_before = std::exchange(series.rows, 0);
  }
  series.last = time;
  series.in_hour = shift->count() > 0;
  series.arrival = arrival;
  series.rows += 1;
}

bool RepeatedHour::needs_order(const formats::Reading& reading, UtcMicros arrival) {
  const std::int64_t shift = reading.repeats_after.value_or(Duration()).count();
  const std::int64_t age = arrival - reading.time_us.value_or(arrival);
  return shift > 0 && std::abs(age) >= shift / 2 && std::abs(age - shift) >= kPromptMicros;
}

void RepeatedHour::save(std::ostream& out) const {
  out << series_.size() << '\n';
  for (const auto& [key, each] : series_) {
    out << key << ' ' << each.last << ' ' << each.arrival.value_or(0) << ' ' << each.step << ' '
        << each.rows << ' ' << each.rows_before << ' ' << each.in_hour << ' ' << each.descending
        << '\n';
  }
}

void RepeatedHour::restore(std::istream& in) {
  std::size_t left = 0, key = 0;
  for (in >> left; left > 0 && series_.size() < kLocalSeriesMax; --left) {
    Series each;
    UtcMicros arrival = 0;
    in >> key >> each.last >> arrival >> each.step >> each.rows >> each.rows_before >>
        each.in_hour >> each.descending;
    if (!in) return;
    if (arrival != 0) each.arrival = arrival;
    series_.emplace(key, each);
  }
}

}  // namespace dunlin::ingest
