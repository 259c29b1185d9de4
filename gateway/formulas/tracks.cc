#include "gateway/formulas/tracks.h"

#include <cmath>

#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/series/cursor.h"

namespace dunlin::formulas {

namespace {

using series::kHourMicros;
constexpr std::size_t kSamplesMax = 1'000'000;

double number_in(const series::Datum& value) {
  const std::optional<double> number = value.as_number();
  return number && std::isfinite(*number) ? *number : kNoValue;
}

// An expired hour becomes its first value, its mean, and its last value. So it keeps its integral.
void add_hour(const series::Rollup& hour, std::vector<Track::Sample>& samples) {
  const double first = number_in(hour.first);
  const std::int64_t span = hour.times.last - hour.times.first;
  if (span > 1) {
    const auto pauses = std::clamp<std::uint64_t>(hour.totals.count, 2, UINT32_MAX) - 1;
    samples.push_back({hour.times.first, first, 0});
    samples.push_back({hour.times.first + 1, first + hour.area / static_cast<double>(span - 1),
                       static_cast<std::uint32_t>(pauses)});
  }
  samples.push_back({hour.times.last, number_in(hour.last)});
}

// Ends the last value of a track if it does not hold until `next`, and returns that value.
series::Datum leave_last_value(Track& track, UtcMicros next) {
  if (track.samples.empty()) return {};
  const double last = track.samples.back().value;
  track.end_silent_value(next);
  return series::Datum::of_real(last);
}

}  // namespace

std::int64_t UsualPause::age_max(bool may_rest) const {
  if (count_ == 0) return may_rest ? kHourMicros : series::kDayMicros;
  std::array<std::int64_t, kPauses> sorted = last_;
  std::ranges::sort(sorted, std::greater());
  const std::int64_t pauses = 3 * std::max(sorted[count_ > 1 ? 1 : 0], kHourMicros / 60);
  // A sensor that reports only changes may be quiet for much longer than usual.
  return pauses + (may_rest ? 0 : kHourMicros);
}

void Track::end_silent_value(UtcMicros next) {
  if (samples.empty() || std::isnan(samples.back().value)) return;
  const UtcMicros end = rhythm.end_of_holding(samples.back().time, next);
  if (end < next) samples.push_back({end, kNoValue, 0});
}

UsualPause Track::end_old_values(std::int64_t hold, bool may_rest) {
  UsualPause usual;
  const UtcMicros now = utc_now();
  const std::vector<Sample> read = std::exchange(samples, {});
  for (std::size_t i = 0; i < read.size(); ++i) {
    const Sample& sample = samples.emplace_back(read[i]);
    const std::uint32_t pauses = sample.pauses;
    const UtcMicros time = sample.time, next = i + 1 < read.size() ? read[i + 1].time : now;
    const std::int64_t age = std::min(hold > 0 ? hold : series::kAnyDistance,
                                      may_rest ? usual.age_max(true) : series::kAnyDistance);
    if (pauses == 1 && next - time > age) samples.push_back({time + age, kNoValue, 0});
    for (std::size_t n = 0; n < std::min<std::size_t>(pauses, UsualPause::kPauses); ++n) {
      if (i + 1 < read.size() && next > time) usual.add((next - time) / pauses);
    }
  }
  return usual;
}

query::SeriesRequest request_for(const Members& members, const std::set<std::size_t>& wanted,
                                 TimeSpan times) {
  query::SeriesRequest request{{.time_min = times.first, .time_max = times.last}};
  const auto labels = std::make_shared<std::map<std::string, std::string>>();
  std::set<std::string> nodes;
  for (const std::size_t each : wanted) {
    labels->emplace(members[each].key(), std::to_string(each));
    nodes.insert(members[each].node);
  }
  request.nodes.assign(nodes.begin(), nodes.end());
  request.label = [labels](const series::SeriesName& name) -> Result<std::optional<std::string>> {
    const auto found = labels->find(std::string(name.node) + std::string(name.tags));
    return found == labels->end() ? std::nullopt : std::optional(found->second);
  };
  return request;
}

std::size_t member_in(const std::string& label) {
  return number_from<std::size_t>(label).value_or(0);
}

bool TrackReader::has_much_room() const {
  return samples_ < kSamplesMax / 4;
}

Result<void> TrackReader::add(const series::Batch& batch, const Needs& needs, TimeSpan window,
                              bool has_gaps, Track& track) {
  const std::size_t known = track.samples.size();
  const UtcMicros* const times = batch.times.data();
  const auto add_readings = [&](std::size_t begin, std::size_t end) {
    constexpr std::int64_t kShort = series::Rhythm::kSilenceMicrosMin;
    const series::ValueColumn& column = batch.fields[0];
    for (std::size_t row = begin; row < end; ++row) {
      const double number = number_in(column[row]);
      if (!has_gaps && std::isnan(number)) continue;
      const UtcMicros time = times[row];
      // Between two short pauses, only the time of a value matters.
      const bool is_inside =
          row > begin && row + 1 < end && times[row + 1] - times[row - 1] <= kShort;
      if (needs.rhythms && is_inside) track.rhythm.add(time);
      if (needs.rhythms && !is_inside)
        track.rhythm.follow(leave_last_value(track, time), time, series::Datum::of_real(number));
      track.samples.push_back({time, number});
    }
  };
  batch.in_order(add_readings, [&](const series::Rollup& each) {
    const bool counts = each.expired && window.contains(each.time());
    if (counts) track.expired.push_back(each);
    if (!needs.amounts) {
      if (needs.rhythms) track.rhythm.follow(leave_last_value(track, each.times.first), each);
      add_hour(each, track.samples);
    } else if (each.single && (counts || !each.expired)) {
      track.samples.push_back({each.times.first, number_in(each.first)});
    } else if (counts) {
      track.samples.push_back({each.times.first, each.totals.sum.value()});
    }
  });
  for (const Track::Sample& each : std::span(track.samples).subspan(known)) {
    if (window.contains(each.time)) seen_.extend({each.time, each.time});
  }
  samples_ += track.samples.size() - known;
  if (samples_ <= kSamplesMax) return {};
  return {Errc::too_large, "the formula has too many readings at a time; select fewer series"};
}

Result<Tracks> TrackReader::read(const series::ChosenFields& field,
                                 const query::SeriesRequest& request, const Needs& needs) {
  Tracks tracks;
  if (const Value* const value = Value::of(context_, field)) {
    const bool only_rows = !needs.expired && needs.before == 0;
    DUNLIN_ASSIGN(
        const auto cursor,
        value->open(context_, request, only_rows ? Value::Use::rows : Value::Use::aggregates));
    while (true) {
      DUNLIN_ASSIGN(const series::Batch* const batch, cursor->next());
      if (batch == nullptr) break;
      Track& track = tracks[member_in(cursor->series(batch->series).label)];
      DUNLIN_TRY(add(*batch, needs, request.range(), true, track));
    }
  } else {
    std::optional<series::SeriesCursor> cursor;
    const auto take = [&](const series::Batch& batch) {
      Track& track = tracks[member_in(cursor->series(batch.series).label)];
      if (track.samples.empty()) track.rhythm = cursor->rhythm_before(batch.series, 0);
      return add(batch, needs, request.range(), false, track);
    };
    cursor.emplace(context_, request, field,
                   series::SeriesCursor::Hints{
                       .order = series::SeriesCursor::Order::by_series,
                       .early = take,
                       .accepts = [](const series::Rollup& each) { return each.single; },
                       .expired = needs.expired,
                       .resolution = request.bucket,
                       .before = {needs.before},
                       .after = {needs.after},
                       .rhythms = needs.rhythms,
                       .silent_series = needs.before > 0});
    DUNLIN_TRY(cursor->read_all());
  }
  // Late readings may lie among those of an expired hour.
  for (auto& [member, track] : tracks) {
    if (!std::ranges::is_sorted(track.samples, {}, &Track::Sample::time))
      std::ranges::stable_sort(track.samples, {}, &Track::Sample::time);
  }
  return tracks;
}

}  // namespace dunlin::formulas
