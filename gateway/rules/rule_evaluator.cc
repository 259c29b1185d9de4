#include "gateway/rules/rule_evaluator.h"

#include <algorithm>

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

std::int64_t micros_of(Instant mono) {
  return mono.time_since_epoch().count();
}

manage::FieldValue field_value_of(const SqlValue& value) {
  if (const auto* const real = std::get_if<double>(&value)) return *real;
  if (const auto* const whole = std::get_if<std::int64_t>(&value))
    return static_cast<double>(*whole);
  return query::plain_text(value);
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
    if (const Result<manage::Condition> parsed = manage::Condition::parse(text); parsed.ok())
      followed_.emplace(text,
                        Followed{*parsed, {*parsed, micros_of(now.mono)}, {.condition = text}});
  }
}

void RuleEvaluator::expect(std::string_view stream) {
  for (auto& [text, followed] : followed_)
    followed.expected = followed.expected || followed.condition.concerns(stream);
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
  for (auto& [text, followed] : followed_) {
    for (const auto& [field, value] : reading.fields) {
      if (!followed.condition.concerns(reading.stream, field)) continue;
      const bool missing = followed.condition.is_missing();
      Sample sample{missing ? logged : time, field_value_of(value), lag};
      if (!followed.condition.is_met_by(sample.value).has_value()) {
        followed.alert_state.problem =
            "a reading cannot be compared with the value of the condition";
      } else if (!missing && lag > kLagMax) {
        followed.alert_state.problem =
            "the last reading was more than an hour old; check the clocks";
      } else {
        followed.alert_state.problem.clear();
        followed.waiting.push_back(std::move(sample));
      }
    }
  }
}

void RuleEvaluator::note_change(Followed& followed, UtcMicros time) {
  manage::AlertState& alert_state = followed.alert_state;
  alert_state.state = followed.watch.firing() ? "firing" : "ok";
  alert_state.value = followed.condition.is_missing() ? "" : manage::value_text(followed.value);
  if (followed.watch.firing()) alert_state.episode = {time, alert_state.episode.count + 1, time};
  if (!followed.watch.firing()) alert_state.episode.ended = time;
}

void RuleEvaluator::decide_missing(Followed& followed, const Observation& observed) {
  manage::Watch& watch = followed.watch;
  manage::AlertState& alert_state = followed.alert_state;
  const std::int64_t mono = micros_of(observed.now.mono), utc_minus_mono = observed.now.utc - mono;
  // Do not count a device's silence while the gateway cannot hear it, or if it has never had the
  // stream.
  if (!observed.listening || !followed.expected) watch = {followed.condition, mono, watch.firing()};
  for (const Sample& sample : std::exchange(followed.waiting, {})) {
    if (sample.time <= observed.now.utc - followed.condition.hold.count()) continue;
    alert_state.well_at = std::max(alert_state.well_at, sample.time);
    if (watch.take(std::min(sample.time - utc_minus_mono, mono), false, mono))
      note_change(followed, sample.time);
    if (!watch.firing()) alert_state.state = "ok";
  }
  if (!observed.read_all || !watch.pass(mono)) return;
  note_change(followed,
              alert_state.well_at != 0 ? alert_state.well_at : *watch.since() + utc_minus_mono);
}

void RuleEvaluator::decide_comparison(Followed& followed, const Observation& observed) const {
  manage::Watch& watch = followed.watch;
  std::vector<Sample>& waiting = followed.waiting;
  if (behind_since_ && observed.now.mono < *behind_since_ + kBacklogTimeout &&
      waiting.size() < kSamplesWaitingMax)
    return;
  std::ranges::stable_sort(waiting, {}, &Sample::time);
  for (Sample& sample : std::exchange(waiting, {})) {
    const bool met = *followed.condition.is_met_by(sample.value);
    // If readings are still missing, restart the time for which the condition has been met. The
    // missing readings may not have met the condition.
    if (behind_since_ && watch.due() && sample.time > *watch.since() &&
        *watch.since() < observed.now.utc - (observed.now.mono - *behind_since_ + kSlack).count())
      watch = {followed.condition, 0};
    followed.value = std::move(sample.value);
    if (!met) followed.alert_state.well_at = std::max(followed.alert_state.well_at, sample.time);
    if (watch.take(sample.time, met, observed.now.utc))
      note_change(followed, watch.since().value_or(sample.time));
    if (watch.newest() == sample.time) followed.lag = sample.lag;
    if (!watch.firing()) followed.alert_state.state = "ok";
  }
  if (current_since_ && observed.now.mono >= *current_since_ + kSlack &&
      watch.pass(observed.now.utc - (kSlack + followed.lag).count()))
    note_change(followed, *watch.since());
}

void RuleEvaluator::decide(const Observation& observed) {
  const auto since = [&](std::optional<Instant>& time, bool holds) {
    time = holds ? std::optional(time.value_or(observed.now.mono)) : std::nullopt;
  };
  since(behind_since_, observed.behind);
  since(current_since_, observed.up && observed.listening && observed.read_all);
  for (auto& [text, followed] : followed_) {
    if (!observed.now.synchronised) {
      followed.alert_state.problem = "this gateway cannot evaluate the rule until its clock is set";
    } else if (followed.condition.is_missing()) {
      decide_missing(followed, observed);
    } else {
      decide_comparison(followed, observed);
    }
  }
}

const manage::AlertState& RuleEvaluator::alert_state(const std::string& condition) const {
  return followed_.at(condition).alert_state;
}

}  // namespace dunlin::gateway
