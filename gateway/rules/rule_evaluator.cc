#include "gateway/rules/rule_evaluator.h"

#include <algorithm>

#include "common/log/points.h"

namespace dunlin::gateway {

namespace {

// While a device's backlog is arriving, the evaluator postpones its alert state. It waits at most
// this long, and only until it has collected this many readings.
constexpr Duration kBacklogTimeout = std::chrono::minutes(2);
constexpr std::size_t kSamplesWaitingMax = 20'000;
// Readings of a connected device may take this long to arrive, and its clock may be off by as much.
constexpr Duration kSlack = std::chrono::minutes(1);
// A reading that was older than this when its device logged it is history, such as an imported
// file. Comparisons ignore it.
constexpr Duration kLagMax = std::chrono::hours(1);
// A stored series counts as established if it has had this many readings of late.
constexpr std::int64_t kEstablishedReadings = 10;

std::int64_t micros_of(Instant mono) {
  return mono.time_since_epoch().count();
}

manage::FieldValue field_value_of(const SqlValue& value) {
  if (const auto* const real = std::get_if<double>(&value)) return *real;
  if (const auto* const whole = std::get_if<std::int64_t>(&value))
    return static_cast<double>(*whole);
  return query::plain_text(value);
}

std::string misuse_in(const manage::Condition& condition, const query::Reading& reading) {
  std::string misuse;
  for (const auto& tag : reading.tags)
    misuse += condition.misuse_of(reading.stream, tag.first, true);
  for (const auto& field : reading.fields) {
    if (misuse.empty()) misuse = condition.misuse_of(reading.stream, field.first, false);
  }
  return misuse;
}

}  // namespace

void RuleEvaluator::follow(const std::set<std::string>& conditions, const Moment& now) {
  const Duration offset(now.utc - micros_of(now.mono));
  if (std::chrono::abs(offset - clock_offset_) > kSlack) {
    followed_.clear();
    clock_offset_ = offset;
  }
  std::erase_if(followed_, [&](const auto& each) { return !conditions.contains(each.first); });
  for (const std::string& text : conditions) {
    if (followed_.contains(text)) continue;
    const Result<manage::Condition> parsed = manage::Condition::parse(text);
    if (!parsed.ok()) continue;
    followed_.emplace(text, Followed{*parsed,
                                     {{manage::Watch(*parsed, micros_of(now.mono))}},
                                     {*parsed, kSeriesBytesMax}});
  }
}

void RuleEvaluator::expect(std::string_view stream) {
  for (auto& [text, followed] : followed_) {
    if (followed.condition.selector.empty() && followed.condition.concerns(stream))
      followed.expected = true;
  }
}

std::vector<std::string> RuleEvaluator::begin_stream(const std::string& stream) {
  std::vector<std::string> conditions;
  for (auto& [text, followed] : followed_) {
    if (followed.condition.is_missing() && followed.condition.concerns(stream) &&
        followed.begun.insert(stream).second)
      conditions.push_back(text);
  }
  return conditions;
}

void RuleEvaluator::expect_series(const std::string& condition, const StoredSeries& stored,
                                  const Moment& now) {
  Followed& followed = followed_.at(condition);
  if (stored.tags.empty() || !followed.condition.concerns(stored.stream, stored.field) ||
      !followed.condition.selects(stored.tags))
    return;
  followed.expected = true;
  const std::string key = manage::series_key(stored.tags);
  const bool established = stored.readings >= kEstablishedReadings;
  if (!established && followed.tagged.contains(key)) return;
  Series* const series = followed.tagged.hear(key, false, micros_of(now.mono));
  if (series != nullptr && established) series->established = true;
}

void RuleEvaluator::take(const query::Reading& reading, Duration skew, const Moment& now) {
  if (!now.synchronised) return;
  expect(reading.stream);
  const auto* const stamp = std::get_if<std::int64_t>(&reading.time);
  UtcMicros time = stamp == nullptr ? now.utc : std::clamp<UtcMicros>(*stamp, 0, kLatestUtc);
  if (stamp != nullptr && std::chrono::abs(skew) > kSlack) time -= skew.count();
  if (time > now.utc + kSlack.count()) time = now.utc;
  // Find out when the device logged the reading. If the reading has no time, the device's logical
  // clock is useless too, so use the present time.
  const auto by_device = static_cast<UtcMicros>(reading.logged >> 16) * 1000;
  const UtcMicros logged = stamp == nullptr ? now.utc : std::min(by_device - skew.count(), now.utc);
  const Duration lag(std::max<UtcMicros>(logged - time, 0));
  const bool is_point = !tag_value(reading.tags, kDatabaseTag).empty();
  for (auto& [text, followed] : followed_) {
    const manage::Condition& condition = followed.condition;
    if (!condition.concerns(reading.stream)) continue;
    // Imported history has series that ended long ago. They must not count as missing from now on.
    if (is_point && condition.is_missing() && lag > std::max(kLagMax, condition.hold)) continue;
    if (std::string misuse = misuse_in(condition, reading); !misuse.empty()) {
      followed.problem = std::move(misuse);
      continue;
    }
    if (!condition.selects(reading.tags)) continue;
    followed.expected = true;
    for (const auto& [field, value] : reading.fields) {
      if (!condition.concerns(reading.stream, field)) continue;
      Sample sample{condition.is_missing() ? logged : time, field_value_of(value), lag, is_point};
      if (!condition.is_met_by(sample.value).has_value()) {
        followed.problem = "a reading cannot be compared with the value of the condition";
      } else if (!condition.is_missing() && lag > kLagMax) {
        followed.problem = "the last reading was more than an hour old; check the clocks";
      } else {
        followed.problem.clear();
        take_sample(followed, reading.tags, std::move(sample), micros_of(now.mono));
        break;
      }
    }
  }
}

void RuleEvaluator::take_sample(Followed& followed, const Tags& tags, Sample sample,
                                std::int64_t now) {
  const bool missing = followed.condition.is_missing();
  const auto add = [&](Series& series) {
    // Only the newest reading can end a silence.
    if (missing && !series.waiting.empty()) {
      series.waiting[0].time = std::max(series.waiting[0].time, sample.time);
      return;
    }
    series.waiting.push_back(sample);
    ++followed.waiting;
  };
  if (tags.empty()) {
    followed.mixed = followed.mixed || !followed.tagged.empty();
    followed.plain.last_heard = now;
    return add(followed.plain);
  }
  const Duration without_plain(now - followed.plain.last_heard);
  if (without_plain > followed.condition.hold + std::chrono::days(7)) followed.mixed = false;
  if (missing && !followed.mixed) add(followed.plain);
  const bool met = *followed.condition.is_met_by(sample.value);
  if (Series* const series = followed.tagged.hear(manage::series_key(tags), met, now)) add(*series);
}

void RuleEvaluator::note_change(const manage::Condition& condition, Series& series,
                                UtcMicros time) {
  manage::AlertState& alert_state = series.alert_state;
  alert_state.state = series.watch.firing() ? "firing" : "ok";
  alert_state.value = condition.is_missing() ? "" : manage::value_text(series.value);
  if (series.watch.firing()) alert_state.episode = {time, alert_state.episode.count + 1, time};
  if (!series.watch.firing()) alert_state.episode.ended = time;
}

void RuleEvaluator::decide_missing(Followed& followed, const Observation& observed) {
  const manage::Condition& condition = followed.condition;
  const std::int64_t mono = micros_of(observed.now.mono), utc_minus_mono = observed.now.utc - mono;
  const auto take_readings = [&](Series& series) {
    manage::Watch& watch = series.watch;
    // Do not count a device's silence while the gateway cannot hear it, or if it has never had the
    // stream.
    if (!observed.listening || !followed.expected) watch = {condition, mono, watch.firing()};
    for (const Sample& sample : std::exchange(series.waiting, {})) {
      if (sample.time <= observed.now.utc - condition.hold.count()) continue;
      series.alert_state.well_at = std::max(series.alert_state.well_at, sample.time);
      if (watch.take(std::min(sample.time - utc_minus_mono, mono), false, mono))
        note_change(condition, series, sample.time);
      if (!watch.firing()) series.alert_state.state = "ok";
    }
  };
  const auto pass_time = [&](Series& series) {
    if (!series.watch.pass(mono)) return;
    const UtcMicros well_at = series.alert_state.well_at;
    note_change(condition, series, well_at != 0 ? well_at : *series.watch.since() + utc_minus_mono);
  };
  take_readings(followed.plain);
  for (auto& [key, series] : followed.tagged) take_readings(series);
  followed.waiting = 0;
  if (!observed.read_all) return;
  followed.tagged.sweep(mono);
  for (auto& [key, series] : followed.tagged) pass_time(series);
  // The stream as a whole raises no alert beside those of its series, unless some were skipped.
  if (followed.mixed || followed.tagged.empty() || !followed.tagged.problem().empty())
    pass_time(followed.plain);
}

void RuleEvaluator::decide_comparison(const manage::Condition& condition, Series& series,
                                      const Observation& observed) const {
  manage::Watch& watch = series.watch;
  std::ranges::stable_sort(series.waiting, {}, &Sample::time);
  std::vector<Sample> samples = std::exchange(series.waiting, {});
  for (std::size_t i = 0; i < samples.size(); ++i) {
    Sample& sample = samples[i];
    if (sample.is_point && i + 1 < samples.size() && samples[i + 1].time == sample.time) continue;
    const bool met = *condition.is_met_by(sample.value);
    // If readings are still missing, restart the time for which the condition has been met. The
    // missing readings may not have met the condition.
    if (behind_since_ && watch.due() && sample.time > *watch.since() &&
        *watch.since() < observed.now.utc - (observed.now.mono - *behind_since_ + kSlack).count())
      watch = {condition, 0};
    series.value = std::move(sample.value);
    if (!met) series.alert_state.well_at = std::max(series.alert_state.well_at, sample.time);
    if (watch.take(sample.time, met, observed.now.utc))
      note_change(condition, series, watch.since().value_or(sample.time));
    if (watch.newest() == sample.time) series.lag = sample.lag;
    if (!watch.firing()) series.alert_state.state = "ok";
  }
  if (current_since_ && observed.now.mono >= *current_since_ + kSlack &&
      watch.pass(observed.now.utc - (kSlack + series.lag).count()))
    note_change(condition, series, *watch.since());
}

void RuleEvaluator::decide(const Observation& observed) {
  const auto since = [&](std::optional<Instant>& time, bool holds) {
    time = holds ? std::optional(time.value_or(observed.now.mono)) : std::nullopt;
  };
  since(behind_since_, observed.behind);
  since(current_since_, observed.up && observed.listening && observed.read_all);
  for (auto& [text, followed] : followed_) {
    for (auto& [key, series] : followed.tagged) series.unreported = false;
    if (!observed.now.synchronised) {
      followed.problem = "this gateway cannot evaluate the rule until its clock is set";
    } else if (followed.condition.is_missing()) {
      decide_missing(followed, observed);
    } else if (!behind_since_ || observed.now.mono >= *behind_since_ + kBacklogTimeout ||
               followed.waiting >= kSamplesWaitingMax) {
      decide_comparison(followed.condition, followed.plain, observed);
      for (auto& [key, series] : followed.tagged)
        decide_comparison(followed.condition, series, observed);
      followed.waiting = 0;
      followed.tagged.sweep(micros_of(observed.now.mono));
    }
  }
}

manage::SeriesStates RuleEvaluator::alert_states(const std::string& condition) const {
  const Followed& followed = followed_.at(condition);
  manage::SeriesStates states{{"", followed.plain.alert_state}};
  states[""].problem = followed.problem.empty() ? followed.tagged.problem() : followed.problem;
  for (const auto& [key, series] : followed.tagged) {
    if (series.alert_state.state != "removed")
      states.emplace_hint(states.end(), key, series.alert_state);
  }
  for (auto& [key, state] : states) state.condition = condition;
  return states;
}

std::size_t RuleEvaluator::series_bytes() const {
  std::size_t bytes = 0;
  for (const auto& [text, followed] : followed_) bytes += followed.tagged.bytes();
  return bytes;
}

void RuleEvaluator::limit_series(std::size_t bytes_max) {
  for (auto& [text, followed] : followed_) followed.tagged.set_bytes_max(bytes_max);
}

}  // namespace dunlin::gateway
