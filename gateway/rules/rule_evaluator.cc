#include "gateway/rules/rule_evaluator.h"

#include <algorithm>

#include "common/core/log/points.h"
#include "common/core/log/summary_stream.h"

namespace dunlin::gateway {

namespace {

// While a device's backlog is arriving, the evaluator postpones its alert state. It waits at most
// this long, and only until it has collected this many readings.
constexpr Duration kBacklogTimeout = std::chrono::minutes(2);
constexpr std::size_t kSamplesWaitingMax = 20'000;
// The clock of a device may be off by this much.
constexpr Duration kSlack = std::chrono::minutes(1);
// A reading that was older than this when its device logged it is history, such as an imported
// file. Comparisons ignore it.
constexpr Duration kLagMax = std::chrono::hours(1);
// The problem of a condition whose stored series could not be read lasts this long.
constexpr Duration kStoredProblemLasts = std::chrono::hours(1);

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
    followed_.emplace(text, followed_of(*parsed, now));
  }
}

RuleEvaluator::Followed RuleEvaluator::followed_of(const manage::Condition& condition,
                                                   const Moment& now) {
  return {
      condition, {{manage::Watch(condition, micros_of(now.mono))}}, {condition, kSeriesBytesMax}};
}

void RuleEvaluator::restart(const std::string& condition, const Moment& now) {
  const auto found = followed_.find(condition);
  if (found != followed_.end()) found->second = followed_of(found->second.condition, now);
}

void RuleEvaluator::set_limits(const std::string& condition,
                               std::shared_ptr<const manage::LimitTables> limits,
                               const std::string& device) {
  Followed& followed = followed_.at(condition);
  if (followed.limits == limits) return;
  followed.limits_changed = followed.limits != nullptr;
  followed.find_limit = limits->for_device(device);
  followed.limits = std::move(limits);
}

void RuleEvaluator::expect(std::string_view stream) {
  for (auto& [text, followed] : followed_) {
    const manage::Condition& condition = followed.condition;
    // A rule about a field of any stream must not miss the devices that have no such field.
    const bool needs_field = condition.any_stream && !condition.subject_of(stream, "");
    if (!condition.has_selector() && !needs_field && condition.concerns(stream))
      followed.expected = true;
  }
}

bool RuleEvaluator::has_new_conditions() const {
  return std::ranges::any_of(followed_, [](const auto& each) { return each.second.is_new; });
}

std::vector<std::string> RuleEvaluator::begin(const std::set<std::string>& streams) {
  std::vector<std::string> conditions;
  for (auto& [text, followed] : followed_) {
    bool needed = followed.is_new;
    for (const std::string& stream : streams) {
      if (followed.condition.is_missing() && followed.condition.concerns(stream) &&
          followed.begun.insert(stream).second)
        needed = true;
    }
    if (needed) conditions.push_back(text);
  }
  return conditions;
}

void RuleEvaluator::take_stored(const std::string& condition, const manage::StoredSeries& stored,
                                const Circumstances& known) {
  Followed& followed = followed_.at(condition);
  const std::string key = manage::series_key(stored.tags);
  const bool established = stored.readings >= manage::kEstablishedReadings;
  if (!key.empty() && !established && followed.tagged.contains(key)) return;
  const bool was_firing =
      known.notified != nullptr && stored.verdict != manage::Verdict::no_limit &&
      (followed.condition.is_missing() || stored.verdict != manage::Verdict::clear) &&
      stored.well_at <= known.notified->episode.began + followed.condition.hold.count();
  Series* const series = key.empty() ? &followed.plain
                                     : followed.tagged.hear(key, was_firing || stored.watch.since(),
                                                            micros_of(known.now.mono));
  followed.expected = true;
  if (series == nullptr) return;
  series->established = series->established || established;
  if (!followed.is_new) return;
  const Duration skew = std::chrono::abs(known.skew) > kSlack ? known.skew : Duration();
  const auto corrected = [&](UtcMicros time) {
    return std::min(time - skew.count(), known.now.utc);
  };
  manage::AlertState& alert_state = series->alert_state;
  alert_state.state = was_firing ? "firing" : "ok";
  if (stored.well_at != 0) alert_state.well_at = corrected(stored.well_at);
  if (was_firing) {
    alert_state.episode = known.notified->episode;
    alert_state.value = known.notified->value;
  }
  if (followed.condition.is_missing()) return take_stored_silence(followed, *series, stored, known);
  series->values = stored.values;
  for (auto& value : series->values) {
    if (value) value->time = corrected(value->time);
  }
  series->watch = {followed.condition, 0, was_firing};
  if (const auto since = stored.watch.since()) {
    series->watch.take(corrected(*since), true, known.now.utc);
    series->watch.pass(corrected(*stored.watch.newest()));
    if (series->watch.firing() && !was_firing)
      note_change(followed.condition, *series, corrected(*since));
  }
  test_values(followed, stored.tags, *series, corrected(*stored.watch.newest()), true);
}

void RuleEvaluator::take_stored_silence(Followed& followed, Series& series,
                                        const manage::StoredSeries& stored,
                                        const Circumstances& known) {
  const std::int64_t mono = micros_of(known.now.mono);
  const std::int64_t last = mono - (known.now.utc - series.alert_state.well_at);
  series.watch = {followed.condition, std::max(last, micros_of(known.listening_since)),
                  series.alert_state.state == "firing"};
  // From now on, the series without tags stands for the stream as a whole.
  if (!stored.tags.empty())
    followed.plain.watch = {followed.condition, mono, followed.plain.watch.firing()};
}

void RuleEvaluator::end_stored(const std::string& condition, const std::string& problem,
                               Instant now) {
  Followed& followed = followed_.at(condition);
  if (std::exchange(followed.is_new, false)) followed.knows_stored = problem.empty();
  followed.stored_problem = problem;
  followed.stored_at = now;
}

bool RuleEvaluator::knows_stored(const std::string& condition) const {
  return followed_.at(condition).knows_stored;
}

void RuleEvaluator::take(const query::Reading& reading, Duration skew, const Moment& now) {
  if (!now.synchronised || reading.withheld) return;
  if (!reading.stream.starts_with(kSummaryPrefix)) return take_reading(reading, skew, now, false);
  query::Reading sign = reading;
  sign.stream = summarised_stream(reading.stream);
  sign.fields.clear();
  for (const auto& [name, value] : reading.fields) {
    if (name.ends_with(kMaxSuffix))
      sign.fields.emplace_back(name.substr(0, name.rfind('.')), value);
    // Summaries leave out texts, so this field stands for a stream that has nothing else.
    if (name == kSummaryReadings) sign.fields.emplace_back(name, value);
  }
  take_reading(sign, skew, now, true);
}

void RuleEvaluator::take_reading(const query::Reading& reading, Duration skew, const Moment& now,
                                 bool only_missing) {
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
    if (!condition.concerns(reading.stream) || (only_missing && !condition.is_missing())) continue;
    // Imported history has series that ended long ago. They must not count as missing from now on.
    if (is_point && !only_missing && condition.is_missing() &&
        lag > std::max(kLagMax, condition.hold))
      continue;
    if (std::string misuse = misuse_in(condition, reading); !misuse.empty()) {
      followed.problem = std::move(misuse);
      continue;
    }
    const Tags tags = condition.series_tags(reading.stream, reading.tags);
    if (!condition.selects(tags)) continue;
    if (!condition.any_stream) followed.expected = true;
    Sample sample{condition.is_missing() ? logged : time, {}, lag, is_point};
    for (const auto& [field, stored] : reading.fields) {
      const std::optional<std::size_t> subject = condition.subject_of(reading.stream, field);
      if (!subject) continue;
      followed.expected = true;
      manage::FieldValue value = field_value_of(stored);
      if (!condition.can_compare(*subject, value)) {
        followed.problem = "a reading cannot be compared with the value of the condition";
      } else if (!condition.is_missing() && lag > kLagMax) {
        followed.problem = "the last reading was more than an hour old; check the clocks";
      } else {
        sample.values.resize(condition.subjects.size());
        sample.values[*subject] = manage::TimedValue{sample.time, std::move(value)};
      }
    }
    if (sample.values.empty()) continue;
    followed.problem.clear();
    take_sample(followed, tags, std::move(sample), micros_of(now.mono));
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
  const bool met = followed.condition.verdict(sample.values, tags) == manage::Verdict::met;
  if (Series* const series = followed.tagged.hear(manage::series_key(tags), met, now)) add(*series);
}

void RuleEvaluator::note_change(const manage::Condition& condition, Series& series,
                                UtcMicros time) {
  manage::AlertState& alert_state = series.alert_state;
  alert_state.state = series.watch.firing() ? "firing" : "ok";
  alert_state.value = condition.values_text(series.values);
  manage::Episode& episode = alert_state.episode;
  // A point that is replaced twice begins two episodes at the same time.
  const bool again = episode.began == time && episode.ended == time;
  if (series.watch.firing()) episode = {again ? episode.id + 1 : time, episode.count + 1, time};
  if (!series.watch.firing()) episode.ended = time;
}

void RuleEvaluator::decide_missing(Followed& followed, const Observation& observed) {
  const manage::Condition& condition = followed.condition;
  const std::int64_t mono = micros_of(observed.now.mono), utc_minus_mono = observed.now.utc - mono;
  const std::int64_t grace = observed.silence_max.count();
  const auto take_readings = [&](Series& series) {
    manage::Watch& watch = series.watch;
    // Do not count a device's silence while the gateway cannot hear it, or if it has never had the
    // stream.
    if (!observed.listening || !followed.expected) watch = {condition, mono, watch.firing()};
    for (const Sample& sample : std::exchange(series.waiting, {})) {
      if (sample.time <= observed.now.utc - condition.hold.count() - grace) continue;
      series.alert_state.well_at = std::max(series.alert_state.well_at, sample.time);
      if (watch.take(std::min(sample.time - utc_minus_mono, mono), false, mono - grace))
        note_change(condition, series, sample.time);
      if (!watch.firing()) series.alert_state.state = "ok";
    }
  };
  const auto pass_time = [&](Series& series) {
    if (!series.watch.pass(mono - grace)) return;
    manage::AlertState& state = series.alert_state;
    state.met_at = *series.watch.since() + utc_minus_mono;
    note_change(condition, series, state.well_at != 0 ? state.well_at : state.met_at);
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

void RuleEvaluator::test_values(const Followed& followed, const Tags& tags, Series& series,
                                UtcMicros time, bool is_reading) {
  manage::Watch& watch = series.watch;
  manage::AlertState& state = series.alert_state;
  const manage::Verdict verdict =
      followed.condition.verdict(series.values, tags, followed.find_limit);
  const bool met = watch.is_met(verdict);
  if (verdict == manage::Verdict::clear) state.well_at = std::max(state.well_at, time);
  if (verdict == manage::Verdict::met) state.met_at = std::max(state.met_at, time);
  if (is_reading ? watch.take(time, met, time) : watch.revise(time, met))
    note_change(followed.condition, series, watch.since().value_or(time));
  if (!watch.firing()) state.state = verdict == manage::Verdict::no_limit ? "withdrawn" : "ok";
}

void RuleEvaluator::decide_comparison(const Followed& followed, const std::string& key,
                                      Series& series, const Observation& observed) const {
  const manage::Condition& condition = followed.condition;
  manage::Watch& watch = series.watch;
  std::ranges::stable_sort(series.waiting, {}, &Sample::time);
  const std::vector<Sample> samples = std::exchange(series.waiting, {});
  const bool tests = !samples.empty() || followed.limits_changed;
  const Tags tags = tests && condition.needs_tags() ? manage::tags_of_series(key) : Tags();
  bool merged = false;
  for (std::size_t i = 0; i < samples.size(); ++i) {
    const Sample& sample = samples[i];
    merged = manage::merge_values(series.values, sample.values) || merged;
    // Test fields of the same time together, even if they are in several readings.
    const bool same_time = i + 1 < samples.size() && samples[i + 1].time == sample.time;
    if (same_time && (sample.is_point || condition.subjects.size() > 1)) continue;
    if (!std::exchange(merged, false)) continue;
    // The reading may be older than that of another field.
    const UtcMicros time = std::max(sample.time, watch.newest().value_or(sample.time));
    // If readings are still missing, restart the time for which the condition has been met. The
    // missing readings may not have met the condition.
    if (behind_since_ && watch.due() && time > *watch.since() &&
        *watch.since() < observed.now.utc - (observed.now.mono - *behind_since_ + kSlack).count())
      watch = {condition, 0};
    test_values(followed, tags, series, time, true);
    series.lag = sample.lag;
  }
  if (followed.limits_changed && watch.newest())
    test_values(followed, tags, series, observed.now.utc, false);
  const Duration delay = observed.delay + observed.silence_max;
  if (current_since_ && (observed.local || observed.now.mono >= *current_since_ + delay) &&
      watch.pass(observed.now.utc - (delay + series.lag).count()))
    note_change(condition, series, *watch.since());
}

void RuleEvaluator::decide(const Observation& observed) {
  const auto since = [&](std::optional<Instant>& time, bool holds) {
    time = holds ? std::optional(time.value_or(observed.now.mono)) : std::nullopt;
  };
  since(behind_since_, observed.behind);
  since(current_since_,
        observed.up && observed.listening && observed.read_all && !observed.summarises);
  summarises_ = observed.summarises;
  for (auto& [text, followed] : followed_) {
    for (auto& [key, series] : followed.tagged) series.unreported = false;
    if (observed.now.mono >= followed.stored_at + kStoredProblemLasts)
      followed.stored_problem.clear();
    if (!observed.now.synchronised) {
      followed.problem = "this machine cannot evaluate the rule until its clock is set";
    } else if (followed.condition.is_missing()) {
      decide_missing(followed, observed);
    } else if (!behind_since_ || observed.now.mono >= *behind_since_ + kBacklogTimeout ||
               followed.waiting >= kSamplesWaitingMax) {
      decide_comparison(followed, "", followed.plain, observed);
      for (auto& [key, series] : followed.tagged)
        decide_comparison(followed, key, series, observed);
      followed.limits_changed = false;
      followed.waiting = 0;
      followed.tagged.sweep(micros_of(observed.now.mono));
    }
  }
}

manage::SeriesStates RuleEvaluator::alert_states(const std::string& condition) const {
  const Followed& followed = followed_.at(condition);
  manage::SeriesStates states{{"", followed.plain.alert_state}};
  states[""].problem = followed.problem.empty() ? followed.tagged.problem() : followed.problem;
  if (states[""].problem.empty()) states[""].problem = followed.stored_problem;
  if (summarises_ && !followed.condition.is_missing())
    states[""].problem = "the device sends only summaries, so the gateway cannot test its readings";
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
