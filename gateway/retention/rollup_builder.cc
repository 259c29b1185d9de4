#include "gateway/retention/rollup_builder.h"

#include <set>

#include "common/series/rhythm.h"
#include "common/series/rollups/counter.h"

namespace dunlin::gateway {

namespace {

// What the rules for counters see of a value or a rollup. A query judges only single values.
struct CounterEnds : series::CounterStretch {
  bool stray = false;   // an outlier, or an end of an excursion; a rollup with it has no increase
  bool detour = false;  // a value of a detour, or the one that is back
  bool jump = false;    // it stands beside a lone jump, which may be the exchange of a meter
  bool edge = false;    // values beyond the known ones may make it a stray
};

// Marks the values that stay single at one edge. `all` begins at that edge.
template <typename Iterator>
void mark_edge(Iterator all, std::ptrdiff_t size, std::ptrdiff_t edge, bool reversed) {
  for (std::ptrdiff_t i = 0; i < std::min(edge, size) && all[i].single; ++i) all[i].edge = true;
  // The outer values may be a part of a detour, which may also span all values.
  constexpr auto kOuterMax = static_cast<std::ptrdiff_t>(series::kDetourValuesMax);
  for (std::ptrdiff_t i = 1; i <= std::min(kOuterMax, size) && all[i - 1].single; ++i) {
    if (i < size && !series::is_far_off(reversed ? all[i].last : all[i].first, all[i - 1].first))
      continue;
    for (std::ptrdiff_t outer = 0; outer < i; ++outer) all[outer].edge = true;
  }
  // Each of the first changes may be one half of an excursion, however long the counter has rested.
  for (std::ptrdiff_t i = 1, changes = 0; i < size && changes < 3 && all[i - 1].steady; ++i) {
    CounterEnds &before = all[reversed ? i : i - 1], &after = all[reversed ? i - 1 : i];
    if (before.last == after.first) continue;
    changes += 1;
    after.edge = after.edge || series::is_far_off(before.last, after.first) ||
                 series::is_far_off(after.first, before.last);
  }
}

// Marks what CounterState must see, and at least `edge` items at each edge.
void mark_strays(std::vector<CounterEnds>& all, std::ptrdiff_t edge) {
  std::vector<CounterEnds*> kept;  // all but the outliers
  kept.reserve(all.size());
  for (std::size_t i = 0; i < all.size(); ++i) {
    all[i].stray = i > 0 && i + 1 < all.size() && all[i].single &&
                   series::is_outlier(kept.back()->last, all[i].first, all[i + 1].first);
    if (!all[i].stray) kept.push_back(&all[i]);
  }
  const auto at = [&kept](std::size_t i) -> const series::CounterStretch& { return *kept[i]; };
  for (std::size_t i = 1; i < kept.size(); ++i) {
    CounterEnds &before = *kept[i - 1], &after = *kept[i];
    if (!series::is_jump(before.last, after.first)) continue;
    if (const std::size_t end = series::end_of_excursion(i, kept.size(), at); end > 0)
      after.stray = kept[end]->stray = true;
    if (const std::size_t end = series::end_of_detour(i, kept.size(), at); end > 0) {
      for (std::size_t off = i; off <= end; ++off) kept[off]->detour = true;
    }
    if (series::falls_below_zero(before.last, after.first)) after.stray = true;
    const double earlier = i > 1 ? kept[i - 2]->last : before.last,
                 later = i + 1 < kept.size() ? kept[i + 1]->first : after.first;
    if (before.single && after.single &&
        series::is_lone_jump(earlier, before.last, after.first, later))
      before.jump = after.jump = true;
  }
  mark_edge(all.begin(), std::ssize(all), edge, false);
  mark_edge(all.rbegin(), std::ssize(all), edge, true);
}

double rises_per_fall(std::span<const TimedValue> values) {
  std::size_t rises = 0, falls = 0;
  for (std::size_t i = 1; i < values.size(); ++i) {
    if (!values[i].value.is_number() || !values[i - 1].value.is_number()) continue;
    rises += values[i].value.number() > values[i - 1].value.number() ? 1U : 0U;
    falls += values[i].value.number() < values[i - 1].value.number() ? 1U : 0U;
  }
  return static_cast<double>(rises) / static_cast<double>(falls + 1);
}

// Returns a - b without the error that decimals have as doubles.
double exact_difference(const series::Datum& a, const series::Datum& b) {
  const std::uint8_t decimals = std::max(a.decimals, b.decimals);
  const double plain = a.number() - b.number();
  if (decimals == 0 || decimals >= series::kPowersOfTen.size()) return plain;
  return std::rint(plain * series::kPowersOfTen[decimals]) / series::kPowersOfTen[decimals];
}

// Lets doubles count as decimals if all have few places, because integers take far less room.
void find_decimals(std::span<TimedValue> numbers) {
  constexpr std::uint8_t kPlacesMax = 9;
  std::uint8_t places = 0;
  for (const TimedValue& each : numbers) {
    while (each.value.decimals == series::kNoDecimals &&
           !series::mantissa_of(each.value.real, places)) {
      if (++places > kPlacesMax) return;
    }
  }
  for (TimedValue& each : numbers) {
    if (each.value.decimals == series::kNoDecimals) each.value.decimals = places;
  }
}

// Adds the step from the last value of a rollup to a further one.
void step_to(series::Rollup& run, UtcMicros time, const series::Datum& value) {
  const std::int64_t pause = time - run.times.last;
  run.pause = std::max(run.pause, pause);
  run.area += exact_difference(run.last, run.first) * static_cast<double>(pause);
  if (series::is_reset(run.last.number(), value.number())) run.resets += run.last.number();
  run.times.last = time;
  run.last = value;
  run.single = false;
}

series::Rollup run_of(std::span<const TimedValue> numbers, series::Detail detail) {
  constexpr double kDegreesMax = 1080;  // larger numbers are no directions, which saves their room
  const auto& [time, first, owner] = numbers.front();
  series::Rollup run{
      .field = owner, .times = {time, time}, .first = first, .last = first, .single = true};
  for (const TimedValue& each : numbers) run.totals.add(each.value);
  for (const TimedValue& each : numbers.subspan(1)) step_to(run, each.time, each.value);
  run.steady = run.totals.min == run.totals.max;
  if (detail < series::Detail::moments) return run;
  if (std::max(-run.totals.min, run.totals.max) <= kDegreesMax) run.direction = 0;
  const double mean = std::clamp(run.totals.mean(), run.totals.min, run.totals.max);
  for (const TimedValue& each : numbers) {
    run.squares += (each.value.number() - mean) * (each.value.number() - mean);
    if (run.direction) *run.direction += series::unit_vector(each.value.number());
  }
  return run;
}

void join_two(series::Rollup& run, const series::Rollup& next) {
  const bool known = run.resets >= 0 && next.resets >= 0;
  step_to(run, next.times.first, next.first);
  run.resets = known ? run.resets + next.resets : -1;
  run.pause = std::max(run.pause, next.pause);
  run.area += next.area + exact_difference(next.first, run.first) *
                              static_cast<double>(next.times.last - next.times.first);
  run.last = next.last;
  series::Moments both = run.moments();
  both.add(next.moments());
  run.squares = both.squares;
  run.direction = both.direction;
  run.times.extend(next.times);
  run.totals.add(next.totals);
  run.steady = run.totals.min == run.totals.max;
}

// Joins the words of one hour. A state keeps each of its changes. Of free text, only the first and
// the last value of each owner stay.
class HourOfWords {
 public:
  explicit HourOfWords(std::vector<series::Rollup>& out) : out_(out) {}

  // Takes the next words in the order of time. Their texts must be valid until finish().
  void add(const series::Rollup& next) {
    constexpr std::size_t kStatesMax = 8, kChangesMax = 240;
    if (!runs_.empty() && series::start_of_hour(next.times.first) > runs_[0].times.first) finish();
    if (!runs_.empty() && runs_.back().field == next.field && is_same(runs_.back(), next))
      return join(runs_.back(), next);
    runs_.push_back(next);
    if (next.steady && !free_) states_.insert(next.first.text());
    free_ = free_ || !next.steady || states_.size() > kStatesMax || runs_.size() > kChangesMax;
    if (!free_) return;
    for (const series::Rollup& each : std::exchange(runs_, {})) {
      const auto own = std::ranges::find(runs_, each.field, &series::Rollup::field);
      own == runs_.end() ? runs_.push_back(each) : join(*own, each);
    }
  }

  void finish() {
    for (series::Rollup& each : std::exchange(runs_, {})) {
      each.keep_texts();
      out_.push_back(std::move(each));
    }
    states_.clear();
    free_ = false;
  }

 private:
  static bool is_same(const series::Rollup& a, const series::Rollup& b) {
    return a.steady && b.steady && a.first.text() == b.first.text();
  }
  static void join(series::Rollup& run, const series::Rollup& next) {
    run.steady = is_same(run, next);
    run.single = false;
    run.pause = std::max({run.pause, next.pause, next.times.first - run.times.last});
    if (next.times.last >= run.times.last) run.last = next.last;
    run.times.extend(next.times);
    run.totals.add(next.totals);
  }

  std::vector<series::Rollup>& out_;
  std::vector<series::Rollup> runs_;
  std::set<std::string_view> states_;
  bool free_ = false;
};

// Takes the words out of some values and returns their rollups. Other texts become numbers.
std::vector<series::Rollup> take_words(std::vector<TimedValue>& values, series::Detail detail) {
  std::vector<series::Rollup> out;
  HourOfWords hour(out);
  for (TimedValue& each : values) {
    if (each.value.kind != series::Datum::Kind::text) continue;
    const series::Datum word = each.value;
    each.value = series::meaning_of(word.text(), {.name = {}, .type = FieldType::text}, true);
    if (!each.value.is_null()) continue;
    series::Rollup one{.field = each.owner, .times = {each.time, each.time}, .totals = {1}};
    one.single = one.steady =
        detail == series::Detail::moments && word.size <= series::kWordBytesMax;
    if (one.steady) one.first = one.last = word;
    hour.add(one);
  }
  hour.finish();
  std::erase_if(values, [](const TimedValue& each) { return each.value.is_null(); });
  return out;
}

// Numbers that change more often within an hour count as a measurement.
constexpr std::size_t kChangesOfNumbersMax = 12;

bool is_hour_of_states(std::span<const TimedValue> hour) {
  std::size_t changes = 0;
  for (std::size_t i = 0; i < hour.size(); ++i) {
    changes += i > 0 && hour[i].value.number() != hour[i - 1].value.number();
    if (!series::is_state(hour[i].value) || changes > kChangesOfNumbersMax) return false;
  }
  return true;
}

// Appends one rollup for each owner, if the owners of an hour take turns too often to keep their
// order. Queries see that these overlap.
bool add_interleaved(std::span<TimedValue> hour, series::Detail detail,
                     std::vector<series::Rollup>& out) {
  constexpr std::size_t kTurnsMax = 16;
  std::size_t turns = 0;
  for (std::size_t i = 1; i < hour.size(); ++i) turns += hour[i].owner != hour[i - 1].owner;
  if (turns <= kTurnsMax) return false;
  const bool resets = run_of(hour, series::Detail::order).resets != 0;
  std::ranges::stable_sort(hour, {}, &TimedValue::owner);
  for (auto begin = hour.begin(), end = begin; begin != hour.end(); begin = end) {
    while (end != hour.end() && end->owner == begin->owner) ++end;
    out.push_back(run_of({begin, end}, detail));
    if (resets) out.back().resets = -1;
  }
  return true;
}

// Returns for each rollup whether it begins another state, in an hour that has few such changes.
std::vector<bool> find_changes(std::span<const series::Rollup> rollups) {
  std::vector<bool> changes(rollups.size());
  for (std::size_t begin = 0, end = 0; begin < rollups.size(); begin = end) {
    const TimeSpan hour = series::whole_hours(rollups[begin].times);
    bool steady = true;
    std::vector<TimedValue> values;
    for (; end < rollups.size() && rollups[end].times.first <= hour.last; ++end) {
      steady = steady && rollups[end].steady;
      values.push_back({0, rollups[end].first});
    }
    if (!steady || !is_hour_of_states(values)) continue;
    for (std::size_t i = begin + 1; i < end; ++i)
      changes[i] = rollups[i].first.number() != rollups[i - 1].first.number();
  }
  return changes;
}

// What the rules for holding see of a value or a rollup.
struct HeldEnds {
  TimeSpan times;
  series::Datum last;
  std::optional<std::int64_t> pause = {};  // the longest one of several values
};

// Returns for each item whether it must begin a run, so that a query can tell when a value stops
// holding. That is the item after a sudden silence, and before it a value that comes to rest.
template <typename EndsOf>
std::vector<bool> find_silences(std::size_t size, EndsOf ends_of) {
  std::vector<bool> begins(size);
  for (std::size_t i = 1; i < size; ++i) {
    const HeldEnds item = ends_of(i - 1);
    const std::int64_t silence = ends_of(i).times.first - item.times.last;
    if (silence <= series::Rhythm::kSilenceMicrosMin || (i == 1 && !item.pause)) continue;
    if (silence <= 3 * (item.pause ? *item.pause : item.times.first - ends_of(i - 2).times.last))
      continue;
    begins[i] = true;
    if (!item.pause && item.last.number() != 0 &&
        series::comes_to_rest(ends_of(i - 2).last, item.last))
      begins[i - 1] = true;
  }
  return begins;
}

void join_neighbours(std::span<const series::Rollup> rollups, std::vector<series::Rollup>& out) {
  if (rollups[0].totals.numbers == 0) {
    HourOfWords hour(out);
    for (const series::Rollup& each : rollups) hour.add(each);
    return hour.finish();
  }
  std::vector<CounterEnds> ends;
  for (const series::Rollup& each : rollups)
    ends.push_back(
        {{each.times, each.first.number(), each.last.number(), each.single, each.steady}});
  mark_strays(ends, 2);
  const auto alone = [&ends](std::size_t i) {
    return ends[i].single && (ends[i].stray || ends[i].detour || ends[i].jump || ends[i].edge);
  };
  const std::vector<bool> changes = find_changes(rollups);
  const std::vector<bool> silences = find_silences(rollups.size(), [&rollups](std::size_t i) {
    const series::Rollup& each = rollups[i];
    return HeldEnds{each.times, each.last, each.single ? std::nullopt : std::optional(each.pause)};
  });
  for (std::size_t i = 0; i < rollups.size(); ++i) {
    if (i > 0 && !alone(i - 1) && !alone(i) && !changes[i] && !silences[i] &&
        series::start_of_hour(rollups[i].times.first) <= out.back().times.first) {
      join_two(out.back(), rollups[i]);
    } else {
      out.push_back(rollups[i]);
    }
  }
}

}  // namespace

std::vector<series::Rollup> roll_up_values(std::vector<TimedValue> values, series::Detail detail) {
  std::vector<series::Rollup> out = take_words(values, detail);
  if (detail == series::Detail::moments) find_decimals(values);
  std::vector<CounterEnds> ends;
  ends.reserve(values.size());
  for (const TimedValue& each : values)
    ends.push_back({{{each.time, each.time}, each.value.number(), each.value.number()}});
  mark_strays(ends, detail == series::Detail::moments ? 2 : 1);
  const std::vector<bool> silences = find_silences(values.size(), [&values](std::size_t i) {
    return HeldEnds{{values[i].time, values[i].time}, values[i].value};
  });
  // Noise rises as often as it falls. Its rollups must stay small, so its increase becomes unknown.
  const auto is_marked = [](const CounterEnds& each) { return each.stray || each.jump; };
  const std::int64_t days =
      values.empty() ? 0 : (values.back().time - values.front().time) / series::kDayMicros;
  const bool noisy = std::ranges::count_if(ends, is_marked) > 8 * std::max<std::int64_t>(days, 1) &&
                     rises_per_fall(values) < 1.5;
  for (std::size_t begin = 0, stop = 0; begin < values.size(); begin = stop) {
    const UtcMicros next_hour = series::start_of_hour(values[begin].time) + series::kHourMicros;
    while (stop < values.size() && values[stop].time < next_hour) ++stop;
    if (add_interleaved(std::span(values).subspan(begin, stop - begin), detail, out)) continue;
    const auto hour = std::span(ends).subspan(begin, stop - begin);
    const auto are_few = [&](auto marked) {
      return noisy ? hour.size() <= 4
                   : std::ranges::count_if(hour, marked) <= 8 + std::ssize(hour) / 16;
    };
    // Many jumps in one hour are the ticks of a coarse counter, and no exchanges.
    const bool few = are_few(&CounterEnds::stray), few_jumps = are_few(&CounterEnds::jump);
    // A counter that makes detours all the time restarts, so its rollups know their increase.
    const bool few_detours =
        noisy ? few
              : std::ranges::count_if(hour, &CounterEnds::detour) <= 18 + std::ssize(hour) / 8;
    const auto is_stray = [&](std::size_t i) { return ends[i].stray || (noisy && ends[i].detour); };
    const auto alone = [&](std::size_t i) {
      return ends[i].edge || (few && ends[i].stray) || (few_jumps && ends[i].jump) ||
             (few_detours && ends[i].detour);
    };
    const bool states = detail == series::Detail::moments &&
                        is_hour_of_states(std::span(values).subspan(begin, stop - begin));
    const auto continues = [&](std::size_t i) {
      return values[i].owner == values[i - 1].owner && !silences[i] &&
             (!states || values[i].value.number() == values[i - 1].value.number());
    };
    for (std::size_t end = begin + 1; begin < stop; begin = end++) {
      bool stray = is_stray(begin);
      while (end < stop && !alone(begin) && !alone(end) && continues(end))
        stray = is_stray(end++) || stray;
      out.push_back(run_of(std::span(values).subspan(begin, end - begin), detail));
      if (stray && !out.back().single) out.back().resets = -1;
    }
  }
  return out;
}

std::vector<series::Rollup> join_rollups(std::vector<series::Rollup> rollups,
                                         std::span<const TimeSpan> others) {
  const auto of_words = [](const series::Rollup& each) { return each.totals.numbers == 0; };
  std::ranges::stable_sort(rollups, {}, [&](const series::Rollup& each) {
    return std::pair(of_words(each), each.times.first);
  });
  std::vector<series::Rollup> out;
  UtcMicros reached = kAllTimes.first;
  for (std::size_t begin = 0, end = 1; begin < rollups.size(); ++end) {
    const series::Rollup& before = rollups[end - 1];
    reached = std::max(reached, before.times.last);
    if (end < rollups.size() && of_words(rollups[end]) == of_words(before)) {
      const TimeSpan between{before.times.last, rollups[end].times.first};
      if ((of_words(before) || (reached == between.first && !between.empty())) &&
          std::ranges::none_of(others, std::bind_front(&TimeSpan::overlaps, between)))
        continue;
    }
    join_neighbours(std::span(rollups).subspan(begin, end - begin), out);
    begin = end;
  }
  return out;
}

std::size_t rolled_up_bytes(const series::SegmentRows& chunk) {
  if (chunk.parts().empty()) return 0;
  const series::SegmentRows::Columns& columns = chunk.chunk();
  series::RolledHours hours;
  for (std::size_t i = 0; i < std::min(columns.fields.size(), columns.shape->fields.size()); ++i) {
    const Field& declared = columns.shape->fields[i];
    if (declared.type == FieldType::tag || static_cast<int>(i) == columns.shape->nanos_field)
      continue;
    std::vector<TimedValue> values;
    for (const series::SegmentRows::Part& part : chunk.parts()) {
      for (std::size_t row = part.begin; row < part.end; ++row) {
        const std::optional<UtcMicros> time = part.time(row);
        const series::Datum value = series::meaning_of(columns.fields[i], row, declared, false);
        if (time && !series::is_open_end(*time) && !value.is_null())
          values.push_back({*time, value});
      }
    }
    for (const series::Rollup& each : roll_up_values(std::move(values))) {
      series::RolledHour& hour = hours[series::start_of_hour(each.times.first)];
      hour.fields[i].push_back(each);
      hour.readings = std::max(hour.readings, hour.totals(i).count);
    }
  }
  return series::encode_hours(hours).size();
}

}  // namespace dunlin::gateway
