#include "gateway/rules/judge.h"

#include <algorithm>

namespace dunlin::gateway {

namespace {

// While a device's backlog is arriving, the judge postpones its verdict. It waits at most this
// long, and only until it has collected this many readings.
constexpr Duration kBacklogPatience = std::chrono::minutes(2);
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

void Judge::follow(const std::set<std::string>& conditions, const Moment& now) {
  const Duration offset(now.utc - micros_of(now.mono));
  if (std::chrono::abs(offset - clock_offset_) > kSlack) followed_.clear(), clock_offset_ = offset;
  std::erase_if(followed_, [&](const auto& each) { return !conditions.contains(each.first); });
  for (const std::string& text : conditions) {
    if (followed_.contains(text)) continue;
    if (const Result<manage::Condition> parsed = manage::Condition::parse(text); parsed.ok())
      followed_.emplace(text,
                        Followed{*parsed, {*parsed, micros_of(now.mono)}, {.condition = text}});
  }
}

void Judge::expect(std::string_view stream) {
  for (auto& [text, followed] : followed_)
    followed.expected = followed.expected || followed.condition.concerns(stream);
}

void Judge::take(const query::Reading& reading, Duration skew, const Moment& now) {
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
        followed.verdict.problem = "a reading cannot be compared with the value of the condition";
      } else if (!missing && lag > kLagMax) {
        followed.verdict.problem = "the last reading was more than an hour old; check the clocks";
      } else {
        followed.verdict.problem.clear();
        followed.waiting.push_back(std::move(sample));
      }
    }
  }
}

void Judge::note_change(Followed& followed, UtcMicros time) {
  manage::Verdict& verdict = followed.verdict;
  verdict.state = followed.watch.firing() ? "firing" : "ok";
  verdict.value = followed.condition.is_missing() ? "" : manage::value_text(followed.value);
  if (followed.watch.firing()) verdict.episode = {time, verdict.episode.count + 1, time};
  if (!followed.watch.firing()) verdict.episode.ended = time;
}

void Judge::decide_missing(Followed& followed, const Sight& sight) {
  manage::Watch& watch = followed.watch;
  manage::Verdict& verdict = followed.verdict;
  const std::int64_t mono = micros_of(sight.now.mono), utc_minus_mono = sight.now.utc - mono;
  // Do not count a device's silence while the gateway cannot hear it, or if it has never had the
  // stream.
  if (!sight.listening || !followed.expected) watch = {followed.condition, mono, watch.firing()};
  for (const Sample& sample : std::exchange(followed.waiting, {})) {
    if (sample.time <= sight.now.utc - followed.condition.hold.count()) continue;
    verdict.well_at = std::max(verdict.well_at, sample.time);
    if (watch.take(std::min(sample.time - utc_minus_mono, mono), false, mono))
      note_change(followed, sample.time);
    if (!watch.firing()) verdict.state = "ok";
  }
  if (!sight.read_all || !watch.pass(mono)) return;
  note_change(followed, verdict.well_at != 0 ? verdict.well_at : *watch.since() + utc_minus_mono);
}

void Judge::decide_comparison(Followed& followed, const Sight& sight) const {
  manage::Watch& watch = followed.watch;
  std::vector<Sample>& waiting = followed.waiting;
  if (behind_since_ && sight.now.mono < *behind_since_ + kBacklogPatience &&
      waiting.size() < kSamplesWaitingMax)
    return;
  std::ranges::stable_sort(waiting, {}, &Sample::time);
  for (Sample& sample : std::exchange(waiting, {})) {
    const bool met = *followed.condition.is_met_by(sample.value);
    // If readings are still missing, restart the time for which the condition has been met. The
    // missing readings may not have met the condition.
    if (behind_since_ && watch.due() && sample.time > *watch.since() &&
        *watch.since() < sight.now.utc - (sight.now.mono - *behind_since_ + kSlack).count())
      watch = {followed.condition, 0};
    followed.value = std::move(sample.value);
    if (!met) followed.verdict.well_at = std::max(followed.verdict.well_at, sample.time);
    if (watch.take(sample.time, met, sight.now.utc))
      note_change(followed, watch.since().value_or(sample.time));
    if (watch.newest() == sample.time) followed.lag = sample.lag;
    if (!watch.firing()) followed.verdict.state = "ok";
  }
  if (current_since_ && sight.now.mono >= *current_since_ + kSlack &&
      watch.pass(sight.now.utc - (kSlack + followed.lag).count()))
    note_change(followed, *watch.since());
}

void Judge::decide(const Sight& sight) {
  const auto since = [&](std::optional<Instant>& time, bool holds) {
    time = holds ? std::optional(time.value_or(sight.now.mono)) : std::nullopt;
  };
  since(behind_since_, sight.behind);
  since(current_since_, sight.up && sight.listening && sight.read_all);
  for (auto& [text, followed] : followed_) {
    if (!sight.now.synchronised) {
      followed.verdict.problem = "this gateway cannot judge the rule until its clock is set";
    } else if (followed.condition.is_missing()) {
      decide_missing(followed, sight);
    } else {
      decide_comparison(followed, sight);
    }
  }
}

const manage::Verdict& Judge::verdict(const std::string& condition) const {
  return followed_.at(condition).verdict;
}

}  // namespace dunlin::gateway
