#include "common/query/course.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <nlohmann/json.hpp>

#include "common/base/wall_clock.h"
#include "common/series/summary.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

constexpr double kMicrosInSecond = 1e6;

// Returns the other name of a boolean state, or "".
std::string_view alias_of(std::string_view state) {
  return state == "true" ? "1" : state == "false" ? "0" : "";
}

std::string state_of(const Observation& value) {
  if (value.kind == Observation::Kind::text) return *value.text;
  if (value.kind == Observation::Kind::integer) return std::to_string(value.integer);
  char text[32];
  return {text, std::to_chars(text, text + sizeof text, value.real).ptr};
}

// Walks along the values of each lane, and adds what happens between them to the buckets.
class CourseBuilder final : public Timeline::Consumer {
 public:
  CourseBuilder(const SeriesRequest& request, std::size_t fields, CourseGroups& groups)
      : request_(request),
        needs_(request),
        fields_(fields),
        min_(std::max(request.time_min, -Timeline::kAnyDistance)),
        max_(std::min(request.time_max, Timeline::kAnyDistance)),
        hold_(request.hold > 0 ? request.hold : Timeline::kAnyDistance),
        totals_outlive_(request.bucket > 0 && request.has_whole_hours(request.time_max)),
        needs_values_(!needs_.percents.empty() || needs_.all_states || !needs_.states.empty()),
        groups_(groups) {}

  Timeline::Options options() const {
    const bool carries = needs_.holds || needs_.fills;
    const std::int64_t distance = needs_.counter ? Timeline::kAnyDistance : carries ? hold_ : 0;
    return {.look_back = distance,
            .look_ahead = request_.fill == SeriesRequest::Fill::linear ? distance : 0,
            .silent_series = carries,
            .texts = request_.ends || needs_.all_states || !needs_.states.empty()};
  }

  Result<void> add_series(const SeriesValues& series) override {
    const bool by_device = !request_.group_by || request_.by_device;
    std::string kept = series.tags;
    if (request_.group_by) {
      Result<Tags> tags = tags_from_json(kept);
      if (!tags.ok()) return storage::as_corrupt(tags.error());
      std::erase_if(*tags, [this](const auto& tag) {
        return std::ranges::count(*request_.group_by, tag.first) == 0;
      });
      kept = tags_json(*tags);
    }
    CourseSeries& group = groups_[{by_device ? series.log->node : "", kept}];
    group.log = by_device ? series.log : nullptr;
    group.tags = std::move(kept);
    group.before.resize(needs_.fills ? fields_ : 0);
    group.after.resize(needs_.fills ? fields_ : 0);
    for (std::size_t field = 0; field < fields_; ++field) walks_.push_back({&group, field});
    return {};
  }

  bool accepts(const Stretch& stretch) override {
    if (stretch.first_time > max_) return true;
    return !needs_values_ && (!needs_.holds || stretch.pause <= hold_) && fits(stretch);
  }
  JoinUntil join() override {
    if (needs_.holds) return {};
    return [this](UtcMicros time) {
      return is_within(time) ? std::min(bucket_at(time).last, max_) : ScanFilter::kLowest;
    };
  }

  Result<void> take(std::size_t lane, std::span<const Observation> values) override {
    Walk& walk = walks_[lane];
    for (const Observation& value : values) {
      if (walk.last.exists() && comes_before(value, walk.last)) {
        add_overlapping(walk, value, value, value.is_number());
      } else {
        arrive(walk, value);
      }
      note_end(walk, value);
      if (!needs_.percents.empty() && value.is_number() && is_within(value.time)) {
        details_at(walk, value.time).numbers.push_back(value.number());
        numbers_ += 1;
      }
    }
    return check_size();
  }

  Result<void> take(std::size_t lane, std::span<const Stretch> stretches) override {
    for (const Stretch& stretch : stretches) add_stretch(walks_[lane], stretch);
    return check_size();
  }

  // Lets the last value of each lane hold, and completes the buckets.
  Result<void> finish() {
    UtcMicros end = max_ + 1;
    if (is_open_end(min_) && is_open_end(max_) && request_.hold == 0) {
      end = min_;
      for (const Walk& walk : walks_)
        end = walk.last.exists() ? std::max(end, walk.last.time) : end;
      if (request_.bucket > 0) end = request_.bucket_at(end).last + 1;
    }
    end = std::min(end, utc_now());
    for (Walk& walk : walks_) {
      if (needs_.holds) add_holding(walk, end);
      leave(walk);
    }
    for (auto& [key, group] : groups_) {
      for (Course& course : group.courses) settle(course);
    }
    return check_size();
  }

 private:
  // The state of one lane.
  struct Walk {
    CourseSeries* group;
    std::size_t field;
    Observation last = {};
    Observation counter = {};  // the last value that is not a text
    // The least and the greatest end of the last stretches, if these have no reset.
    std::optional<std::pair<double, double>> steady = {};
    SeriesRequest::Bucket bucket = {1, 0};  // the current one; empty at first
    std::size_t at = 0;                     // the index of its Course
    double rise = 0, rise_micros = 0;       // of this series in this bucket
  };

  bool is_within(UtcMicros time) const { return time >= min_ && time <= max_; }
  bool is_full() const { return cells_ > kSeriesLinesMax; }

  Result<void> check_size() const {
    if (is_full())
      return {Errc::too_large, "the result has more than a million lines; use a longer bucket"};
    if (numbers_ <= kPercentileNumbersMax) return {};
    return {Errc::too_large, "a percentile has too many values; select a shorter time"};
  }

  // Returns the bucket of a time. Local buckets are slow to find, so it remembers them.
  SeriesRequest::Bucket bucket_at(UtcMicros time) {
    if (time >= recent_.first && time <= recent_.last) return recent_;
    if (request_.bucket == 0) return {ScanFilter::kLowest, ScanFilter::kHighest};
    if (!request_.zone) return recent_ = request_.bucket_at(time);
    const auto known = starts_by_end_.lower_bound(time);
    if (known != starts_by_end_.end() && known->second <= time)
      return recent_ = {known->second, known->first};
    recent_ = request_.bucket_at(time);
    starts_by_end_[recent_.last] = recent_.first;
    return recent_;
  }

  bool fits(const Stretch& stretch) {
    return !stretch.opaque && stretch.first_time >= min_ && stretch.last_time <= max_ &&
           stretch.last_time <= bucket_at(stretch.first_time).last;
  }

  // Makes the bucket of a time within the range the current one.
  Course& course_at(Walk& walk, UtcMicros time) {
    if (time < walk.bucket.first || time > walk.bucket.last) enter(walk, time);
    return walk.group->courses[walk.at];
  }

  void enter(Walk& walk, UtcMicros time) {
    CourseSeries& group = *walk.group;
    leave(walk);
    walk.bucket = bucket_at(time);
    const std::size_t before = group.courses.size();
    walk.at = group.add_bucket(request_.bucket > 0 ? walk.bucket.first : 0, request_, fields_) +
              walk.field;
    cells_ += group.courses.size() - before;
    group.first_time = std::min(group.first_time, time);
  }

  void leave(Walk& walk) {
    if (walk.bucket.first > walk.bucket.last) return;
    Course& course = walk.group->courses[walk.at];
    course.increase += walk.rise;
    if (walk.rise_micros > 0) {
      course.rate += walk.rise * kMicrosInSecond / walk.rise_micros;
      course.has_rate = true;
    }
    walk.rise = walk.rise_micros = 0;
    // In a group, other series may still add numbers.
    if (!request_.group_by) settle(course);
  }

  Course::Details& details_at(Walk& walk, UtcMicros time) {
    Course& course = course_at(walk, time);
    if (course.details == nullptr) course.details = std::make_unique<Course::Details>();
    return *course.details;
  }

  void settle(Course& course) {
    Course::Details* const details = course.details.get();
    if (details == nullptr || details->settled || details->numbers.empty()) return;
    std::vector<double> results;
    for (const double percent : needs_.percents)
      results.push_back(percentile_of(details->numbers, percent));
    numbers_ -= details->numbers.size();
    details->numbers = std::move(results);
    details->settled = true;
  }

  // Calls `visit(course, from, to)` for each bucket's share of the time [from, to) in the range.
  template <typename Visit>
  void for_each_share(Walk& walk, UtcMicros from, UtcMicros to, Visit visit) {
    to = std::min(to, max_ + 1);
    for (from = std::max(from, min_); from < to && !is_full();) {
      Course& course = course_at(walk, from);
      const UtcMicros end = std::min(to - 1, walk.bucket.last) + 1;
      visit(course, from, end);
      from = end;
    }
  }

  void mark_unknown(Walk& walk, UtcMicros first, UtcMicros last, int parts) {
    for_each_share(walk, first, last + 1, [parts](Course& course, UtcMicros, UtcMicros) {
      course.unknown = static_cast<std::uint8_t>(course.unknown | parts);
    });
  }

  // Lets the last value hold until a time.
  void add_holding(Walk& walk, UtcMicros until) {
    const Observation& value = walk.last;
    if (!value.exists()) return;
    until = std::min(until, value.time + hold_);
    if (value.kind == Observation::Kind::unknown) {
      const bool has_states = needs_.all_states || !needs_.states.empty();
      return mark_unknown(walk, value.time, until - 1,
                          Course::kArea | (has_states ? Course::kValues : 0));
    }
    std::optional<std::string> state;
    if (needs_.all_states || !needs_.states.empty()) state = state_of(value);
    if (state && !needs_.all_states && !needs_.states.contains(*state)) state.reset();
    for_each_share(walk, value.time, until, [&](Course& course, UtcMicros from, UtcMicros to) {
      const auto micros = static_cast<double>(to - from);
      course.held += micros;
      if (value.is_number()) {
        course.with_number += micros;
        course.area += value.number() * micros;
      }
      if (!state) return;
      const auto [place, is_new] = details_at(walk, from).states.try_emplace(*state);
      place->second += micros;
      cells_ += is_new ? 1 + state->size() / 64 : 0;
    });
  }

  void add_rise(Walk& walk, UtcMicros time, double rise, std::int64_t micros,
                std::uint8_t decimals) {
    Course& course = course_at(walk, time);
    course.has_increase = true;
    course.decimals = std::max(course.decimals, decimals);
    walk.rise += rise;
    walk.rise_micros += static_cast<double>(micros);
  }

  // Adds the step of a counter from its last value to the next one.
  void add_step(Walk& walk, const Observation& next) {
    const Observation& before = walk.counter;
    if (!before.exists()) return;
    const std::int64_t pause = next.time - before.time;
    const bool spreads =
        request_.fill == SeriesRequest::Fill::linear && pause > 0 && pause <= hold_;
    // A reading at the very start of a bucket ends the bucket before.
    const UtcMicros last = std::max(before.time, next.time - 1);
    if (!before.is_number() || !next.is_number())
      return mark_unknown(walk, spreads ? before.time : last, last, Course::kCounter);
    const double from_value = before.number(), to_value = next.number();
    const double rise = is_reset(from_value, to_value) ? to_value : to_value - from_value;
    const std::uint8_t decimals = std::max(before.decimals, next.decimals);
    if (!spreads) {
      if (is_within(last)) add_rise(walk, last, rise, pause, decimals);
      return;
    }
    for_each_share(walk, before.time, next.time, [&](Course&, UtcMicros from, UtcMicros to) {
      const double share = static_cast<double>(to - from) / static_cast<double>(pause);
      add_rise(walk, from, rise * share, to - from, to - from == pause ? decimals : kNoDecimals);
    });
  }

  // Moves to the next value.
  void arrive(Walk& walk, const Observation& value) {
    if (needs_.holds) add_holding(walk, value.time);
    if (needs_.counter && value.kind != Observation::Kind::text) add_step(walk, value);
    move_to(walk, value);
  }

  static void move_to(Walk& walk, const Observation& value) {
    walk.last = value;
    if (value.kind != Observation::Kind::text) walk.counter = value;
  }

  // Keeps a value if it is the first or the last of its bucket, or a neighbour of the range.
  void note_end(Walk& walk, const Observation& value) {
    if (!request_.ends) return;
    const auto keep = [&value](Point& point, bool latest) {
      const auto order =
          std::tuple(value.time, std::int64_t{value.nanos}, value.log->began, value.log, value.seq);
      if (point.log == nullptr || (order < point.order()) != latest)
        point = {value.time, value.log, value.seq, value.value(), value.nanos};
    };
    CourseSeries& group = *walk.group;
    if (is_within(value.time)) {
      course_at(walk, value.time);
      keep(group.first[walk.at], false);
      keep(group.last[walk.at], true);
    } else if (needs_.fills) {
      keep((value.time < min_ ? group.before : group.after)[walk.field], value.time < min_);
    }
  }

  // Adds values that lie among those of a summary, so that their order is lost. The increase does
  // not depend on that order if all values are too close to each other for a reset.
  void add_overlapping(Walk& walk, const Observation& first, const Observation& last, bool steady) {
    if (steady && walk.steady) {
      walk.steady = std::pair(std::min({walk.steady->first, first.number(), last.number()}),
                              std::max({walk.steady->second, first.number(), last.number()}));
    }
    if (!steady || (walk.steady && is_reset(walk.steady->second, walk.steady->first)))
      walk.steady.reset();
    mark_unknown(walk, first.time, std::max(last.time, walk.last.time),
                 Course::kArea | Course::kValues | (walk.steady ? 0 : Course::kCounter));
    if (comes_before(last, walk.last)) return;
    if (walk.steady && needs_.counter && is_within(last.time)) {
      add_rise(walk, last.time, last.number() - walk.counter.number(),
               last.time - walk.counter.time, last.decimals);
    }
    move_to(walk, last);
  }

  void add_stretch(Walk& walk, const Stretch& stretch) {
    const Observation first = Observation::end_of(stretch, false);
    const Observation last = Observation::end_of(stretch, true);
    const bool whole = fits(stretch);
    const std::int64_t micros = last.time - first.time;
    if (walk.last.exists() && comes_before(first, walk.last)) {
      add_overlapping(walk, first, last, whole && stretch.resets == 0);
    } else {
      arrive(walk, first);
      move_to(walk, last);
      walk.steady.reset();
      if (whole && stretch.resets == 0) walk.steady = std::minmax(stretch.first, stretch.last);
      if (whole && needs_.counter && (micros > 0 || stretch.first != stretch.last)) {
        add_rise(walk, first.time, stretch.last - stretch.first + stretch.resets, micros,
                 stretch.decimals);
      }
      if (whole && needs_.holds) {
        Course& course = course_at(walk, first.time);
        course.area += stretch.area;
        course.held += static_cast<double>(micros);
        course.with_number += static_cast<double>(micros);
      }
    }
    const int lost = (stretch.released && !totals_outlive_ ? Course::kTotals : 0) |
                     (needs_values_ ? Course::kValues : 0) |
                     (stretch.pause > hold_ ? Course::kArea : 0) |
                     (whole ? 0 : Course::kCounter | Course::kArea);
    if (lost != 0) mark_unknown(walk, first.time, last.time, lost);
    if (!request_.ends) return;
    note_end(walk, first);
    if (!whole) note_unknown_ends(walk, first, last);
    note_end(walk, last);
  }

  // Notes that a stretch has unknown values on both sides of each edge that cuts it.
  void note_unknown_ends(Walk& walk, const Observation& first, const Observation& last) {
    Observation unknown = first;
    unknown.kind = Observation::Kind::unknown;
    for_each_share(walk, first.time, last.time + 1, [&](Course&, UtcMicros from, UtcMicros to) {
      unknown.time = from;
      if (from != first.time) note_end(walk, unknown);
      unknown.time = to - 1;
      if (to - 1 != last.time) note_end(walk, unknown);
    });
  }

  const SeriesRequest& request_;
  const CourseNeeds needs_;
  const std::size_t fields_;
  const UtcMicros min_, max_;
  const std::int64_t hold_;
  const bool totals_outlive_;  // SeriesScan counts deleted readings too
  const bool needs_values_;    // no stretch can answer
  CourseGroups& groups_;

  std::deque<Walk> walks_;
  SeriesRequest::Bucket recent_ = {1, 0};
  std::map<UtcMicros, UtcMicros> starts_by_end_;
  std::size_t cells_ = 0, numbers_ = 0;  // in memory
};

Value seconds_in(const Course& course, const std::string& state) {
  double micros = 0;
  if (course.details == nullptr) return micros;
  for (const auto& [name, time] : course.details->states) {
    if (name == state || (!name.empty() && name == alias_of(state))) micros += time;
  }
  return micros / kMicrosInSecond;
}

// Removes the rounding errors that differences of decimals get as doubles.
double rounded_increase(const Course& course) {
  if (course.decimals >= kPowersOfTen.size()) return course.increase;
  const double scaled = course.increase * kPowersOfTen[course.decimals];
  if (!(std::abs(scaled) < 0x1p53)) return course.increase;
  return decimal_value(std::llround(scaled), course.decimals);
}

}  // namespace

std::size_t CourseSeries::add_bucket(UtcMicros start, const SeriesRequest& request,
                                     std::size_t fields) {
  const std::size_t at = buckets.try_emplace(buckets.end(), start, buckets.size() * fields)->second;
  const std::size_t size = buckets.size() * fields;
  courses.resize(size);
  if (request.totals || !totals.empty()) totals.resize(size);
  if (request.ends) first.resize(size);
  if (request.ends) last.resize(size);
  return at;
}

CourseNeeds::CourseNeeds(const SeriesRequest& request)
    : fills(request.bucket > 0 && request.fill >= SeriesRequest::Fill::previous) {
  using enum Aggregate::Kind;
  for (const Aggregate& aggregate : request.aggregates) {
    const Aggregate::Kind kind = aggregate.kind;
    counter = counter || kind == increase || kind == rate;
    holds = holds || (kind >= time_mean && kind <= durations);
    all_states = all_states || kind == durations;
    if (kind == percentile) percents.push_back(aggregate.percent);
    if (!aggregate.state) continue;
    states.insert(*aggregate.state);
    if (!alias_of(*aggregate.state).empty()) states.emplace(alias_of(*aggregate.state));
  }
}

std::uint8_t CourseNeeds::parts() const {
  return static_cast<std::uint8_t>((counter ? Course::kCounter : 0) | (holds ? Course::kArea : 0) |
                                   Course::kValues);
}

Result<CourseGroups> compute_courses(SamplesContext& context, const SeriesRequest& request,
                                     const ChosenFields& fields) {
  CourseGroups groups;
  CourseBuilder builder(request, fields.columns.size(), groups);
  Timeline timeline(context, request, fields, builder.options(), builder);
  DUNLIN_TRY(timeline.run());
  DUNLIN_TRY(builder.finish());
  return groups;
}

Value value_of(const Course& course, const Aggregate& aggregate, const CourseNeeds& needs) {
  using enum Aggregate::Kind;
  const Aggregate::Kind kind = aggregate.kind;
  const bool of_values = kind == percentile || kind == durations || aggregate.state;
  const int part = of_values ? Course::kValues : kind <= rate ? Course::kCounter : Course::kArea;
  if ((course.unknown & part) != 0) return {};
  if (kind == increase) return course.has_increase ? rounded_increase(course) : Value();
  if (kind == rate) return course.has_rate ? course.rate : Value();
  if (kind == percentile) {
    if (course.details == nullptr || !course.details->settled) return {};
    const auto index =
        std::ranges::find(needs.percents, aggregate.percent) - needs.percents.begin();
    return course.details->numbers[static_cast<std::size_t>(index)];
  }
  if (kind == time_mean || kind == integral) {
    if (course.with_number == 0) return {};
    return course.area / (kind == integral ? static_cast<double>(kHourMicros) : course.with_number);
  }
  if (course.held == 0) return {};
  if (kind == duration)
    return aggregate.state ? seconds_in(course, *aggregate.state) : course.held / kMicrosInSecond;
  nlohmann::json seconds = nlohmann::json::object();
  if (course.details == nullptr) return {};
  for (const auto& [state, micros] : course.details->states)
    seconds[state] = micros / kMicrosInSecond;
  return seconds.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

double percentile_of(std::span<double> numbers, double percent) {
  const double place = percent / 100 * static_cast<double>(numbers.size() - 1);
  const auto lower = numbers.begin() + static_cast<std::ptrdiff_t>(place);
  std::ranges::nth_element(numbers, lower);
  const double beyond = place - std::floor(place);
  if (beyond == 0) return *lower;
  return std::lerp(*lower, *std::min_element(lower + 1, numbers.end()), beyond);
}

}  // namespace dunlin::query
