#include "gateway/rules/device_rules.h"

#include <algorithm>

#include "common/core/log/summary_stream.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::gateway {

namespace {

// Comparisons wait at most this long for the backlog of a device.
constexpr Duration kBacklogTimeout = std::chrono::minutes(2);
// The clock of a device may be off by this much.
constexpr Duration kSlack = std::chrono::minutes(1);
// The gateway notices a gap at most this long after it has taken the readings that follow it.
constexpr Duration kGapNoticedWithin = std::chrono::seconds(10);

// The sensors of imported history may be long gone. So an imported reading makes a `missing` rule
// expect nothing. A recent one is a sign of life of a series that the rule expects already.
void observe_imported(rules::Engine& engine, const rules::Engine::Input& sign, UtcMicros now) {
  const rules::Condition& condition = engine.condition();
  if (Duration(sign.logged - sign.time) > std::max(rules::kLagMax, condition.hold)) return;
  const std::string key = rules::series_key(condition.series_tags(sign.stream, sign.tags));
  const bool expects_stream = engine.series().at("").met_since.has_value();
  if (key.empty() ? expects_stream : engine.series().contains(key))
    return engine.observe(sign, now);
  // The rule may expect only the stream as a whole.
  if (expects_stream && engine.series().size() == 1 && !condition.any_stream)
    engine.observe({sign.stream, {}, sign.fields, sign.time, sign.logged, sign.words}, now);
}

}  // namespace

void DeviceRules::follow(const std::set<std::string>& conditions, const Moment& now,
                         std::shared_ptr<const series::Corrections> corrections) {
  corrections_ = std::move(corrections);
  const Duration offset = Duration(now.utc) - now.mono.time_since_epoch();
  const Duration step = offset - std::exchange(clock_offset_, offset);
  // The clock was stale since the boot, and its correction is no time that has passed. Episodes
  // keep their beginnings, by which channels know them.
  const bool moved = std::exchange(anchor_offset_, now.anchor_offset) != now.anchor_offset;
  const bool corrected = !std::exchange(confirmed_, now.confirmed()) && moved;
  const UtcMicros was = now.utc - step.count();
  for (auto& [text, hosted] : hosted_) {
    if (corrected && was >= kEarliestPlausibleUtc)
      hosted.engine.shift(
          {.since = was - now.mono.time_since_epoch().count(), .from = was, .to = now.utc});
  }
  if (step < -kSlack && !corrected) hosted_.clear();
  // The machine was suspended, or had started with the time of its last shutdown.
  if (step > kSlack && !hosted_.empty()) {
    deaf_at_ = now.mono;
    current_since_.reset();
  }
  std::erase_if(hosted_, [&](const auto& each) { return !conditions.contains(each.first); });
  for (const std::string& text : conditions) {
    if (!hosted_.contains(text)) start(text, now);
  }
}

void DeviceRules::start(const std::string& condition, const Moment& now) {
  const Result<rules::Condition> parsed = corrections_ ? present_condition(condition, *corrections_)
                                                       : rules::Condition::parse(condition);
  if (parsed.ok()) hosted_.insert_or_assign(condition, Hosted{{*parsed, now.utc, {}}});
}

void DeviceRules::restart(const std::string& condition, const Moment& now) {
  if (!hosted_.contains(condition)) return;
  rules::SeriesStates ended = std::move(hosted_.at(condition).ended);
  rules::SeriesStates continued = std::move(hosted_.at(condition).continued);
  for (const auto& [key, state] : alert_states(condition)) {
    if (state.state == rules::State::firing) continued[key] = state;
    if (state.state == rules::State::ok && state.episode.count != 0) ended[key] = state;
  }
  const Hosted& old = hosted_.at(condition);
  rules::Untested untested = old.engine.seeded() ? rules::Untested::of(old.engine) : old.untested;
  start(condition, now);
  hosted_.at(condition).untested = std::move(untested);
  hosted_.at(condition).ended = std::move(ended);
  hosted_.at(condition).continued = std::move(continued);
}

void DeviceRules::rename(const std::string& condition, const PresentKeys& present,
                         const Moment& now) {
  const Result<rules::Condition> parsed = present_condition(condition, *corrections_);
  if (!hosted_.contains(condition) || !parsed.ok()) return;
  Hosted& hosted = hosted_.at(condition);
  rules::Engine engine(*parsed, now.utc, {});
  move_series(hosted.engine, present, engine);
  hosted.engine = std::move(engine);
  hosted.limits = nullptr;
  hosted.caught_up = false;  // the engine may have got readings under names that it did not know
  hosted.ended = with_present_keys(hosted.ended, present);
  hosted.continued = with_present_keys(hosted.continued, present);
  for (const auto& [key, times] : std::exchange(hosted.untested.series, {})) {
    for (const std::string& each : present(key)) hosted.untested.series.emplace(each, times);
  }
}

void DeviceRules::set_skew(Duration skew) {
  skew_ = skew;
}

Duration DeviceRules::correction() const {
  return std::chrono::abs(skew_.value_or(Duration())) > kSlack ? *skew_ : Duration();
}

void DeviceRules::set_limits(const std::string& condition,
                             std::shared_ptr<const LimitTables> limits, const std::string& device,
                             const std::string& node) {
  Hosted& hosted = hosted_.at(condition);
  if (hosted.limits == limits) return;
  hosted.engine.set_limits(limits->for_device(device, node));
  hosted.limits = std::move(limits);
}

Bytes DeviceRules::save(const std::string& condition) const {
  Bytes saved;
  CborWriter writer(saved);
  writer.integer(skew_.value_or(Duration()).count());
  writer.integer(hosted_.at(condition).listened_until);
  hosted_.at(condition).engine.save(writer);
  return saved;
}

Result<void> DeviceRules::restore(const std::string& condition, ByteView saved, const Moment& now) {
  CborReader reader(saved);
  DUNLIN_ASSIGN(const std::int64_t skew, reader.integer());
  DUNLIN_ASSIGN(const UtcMicros listened_until, reader.integer());
  rules::Engine engine = hosted_.at(condition).engine;
  DUNLIN_TRY(engine.restore(reader));
  const UtcMicros newest = engine.high_watermark();
  if (newest > now.utc + kUtcDay) return {Errc::invalid_argument, "the clock has gone back"};
  if (newest > now.utc) {
    engine.shift({.since = newest, .from = newest, .to = now.utc});
    hosted_.at(condition).clock_was = newest;
  }
  hosted_.at(condition).engine = std::move(engine);
  hosted_.at(condition).listened_until = std::clamp<UtcMicros>(listened_until, 0, kLatestUtc);
  if (!skew_) skew_ = Duration(std::clamp(skew, -kLatestUtc, kLatestUtc));
  return {};
}

void DeviceRules::expect(std::string_view stream, const Moment& now) {
  for (auto& [text, hosted] : hosted_) {
    const rules::Condition& condition = hosted.engine.condition();
    // A rule about a field of any stream must not miss the devices that have no such field.
    const bool needs_field = condition.any_stream && !condition.subject_of(stream, "");
    if (!condition.has_selector() && !needs_field && condition.concerns(stream))
      hosted.engine.expect("", now.utc);
  }
}

void DeviceRules::presume(const std::string& condition, bool should_deliver, const Moment& now) {
  Hosted& hosted = hosted_.at(condition);
  if (should_deliver) {
    hosted.engine.expect("", now.utc);
    hosted.presumed_at = now.mono;
  }
  // The report of an input's first reading may arrive before that reading.
  if (!hosted.presumed_at || now.mono < *hosted.presumed_at + kSlack) return;
  hosted.presumed_at.reset();
  const auto& series = hosted.engine.series();
  const rules::Series& whole = series.at("");
  if (series.size() == 1 && !whole.tested_at && whole.queue.empty()) restart(condition, now);
}

void DeviceRules::request_stored(const std::string& node, const std::set<std::string>& streams,
                                 std::map<std::string, rules::CatchUp>& requests) {
  for (auto& [text, hosted] : hosted_) {
    const rules::Condition& condition = hosted.engine.condition();
    bool needed = !hosted.caught_up;
    for (const std::string& stream : streams) {
      if (condition.is_missing() && condition.concerns(stream) &&
          hosted.streams.insert(stream).second)
        needed = true;
    }
    if (!needed) continue;
    rules::CatchUp& request = requests[text];
    request.devices[node] = {&hosted.engine, correction(), std::exchange(hosted.caught_up, true),
                             std::exchange(hosted.untested, {})};
    request.clock_was = std::max(request.clock_was, hosted.clock_was);
  }
}

void DeviceRules::take(const series::Reading& reading, const Moment& now) {
  if (!now.plausible() || reading.withheld) return;
  if (!reading.stream.starts_with(kSummaryPrefix)) return observe(reading, now, false);
  series::Reading sign = reading;
  sign.stream = summarised_stream(reading.stream);
  sign.fields.clear();
  for (const auto& [name, value] : reading.fields) {
    if (name.ends_with(kMaxSuffix))
      sign.fields.emplace_back(name.substr(0, name.rfind('.')), value);
    // Summaries leave out texts, so this field stands for a stream that has nothing else.
    if (name == kSummaryReadings) sign.fields.emplace_back(name, value);
  }
  observe(sign, now, true);
}

void DeviceRules::observe(const series::Reading& reading, const Moment& now, bool is_summary) {
  if (!reading.imported) expect(reading.stream, now);
  // If the reading has no time, the device's logical clock is useless too.
  rules::Engine::Input input{reading.stream, reading.tags,  reading.fields, now.utc,
                             now.utc,        reading.words, reading.amounts};
  if (const auto* const stamp = std::get_if<std::int64_t>(&reading.time)) {
    const UtcMicros logged =
        static_cast<UtcMicros>(reading.logged >> 16) * 1000 - skew_.value_or(Duration()).count();
    input.time = std::clamp<UtcMicros>(*stamp, 0, kLatestUtc) - correction().count();
    input.logged = std::min(logged, now.utc);
    // A device whose clock is ahead by an unknown time makes no forecasts.
    if (logged > now.utc + kSlack.count() && input.time <= logged + kSlack.count() &&
        input.time >= logged - rules::kLagMax.count())
      input.time = std::min(input.time, now.utc);
    // A sensor with a good clock must not look like a forecast while our own clock is behind.
    if (now.probably_behind && !reading.may_be_forecast) input.time = std::min(input.time, now.utc);
  } else if (reading.overtaken_by == 0) {
    // Readings that arrive together keep their order, or the last would hide a short episode.
    if (std::exchange(undated_at_, now.utc) != now.utc) undated_ = 0;
    input.time += undated_++;
  } else {
    // The reading belongs before the entries that have overtaken it.
    const std::chrono::milliseconds earlier(
        std::min<std::uint64_t>(reading.overtaken_by, 1'000'000));
    behind_since_ = behind_since_.value_or(now.mono);
    input.time -= Duration(now.mono - *behind_since_ + kGapNoticedWithin + earlier).count();
  }
  if (is_summary) input.time = input.logged;
  // Even a small skew must not postpone a silence.
  rules::Engine::Input sign = input;
  sign.time -= std::max(skew_.value_or(Duration()) - correction(), Duration()).count();
  for (auto& [text, hosted] : hosted_) {
    const rules::Condition& condition = hosted.engine.condition();
    if (condition.is_missing() && reading.imported) {
      observe_imported(hosted.engine, sign, now.utc);
      continue;
    }
    if (condition.is_missing() && condition.has_selector() && !condition.any_stream &&
        condition.concerns(reading.stream) && condition.selects(reading.tags))
      hosted.engine.expect("", now.utc);
    if (!is_summary || condition.is_missing())
      hosted.engine.observe(condition.is_missing() ? sign : input, now.utc);
  }
}

bool DeviceRules::in_grace(Hosted& hosted, const Observation& observed) const {
  if (!observed.listening) return true;
  const Duration listened = observed.now.mono - deaf_at_;
  if (std::exchange(hosted.grace_from, deaf_at_) != deaf_at_) {
    const Duration outage = Duration(observed.now.utc - hosted.listened_until) - listened;
    hosted.grace = hosted.engine.grace_after(std::max(outage, Duration()));
  }
  hosted.listened_until = observed.now.utc - std::max(hosted.grace - listened, Duration()).count();
  const Duration reconnect = observed.up ? rules::kReconnectTime : observed.delay;
  const Duration needed = observed.behind ? Duration::max() : hosted.grace + reconnect;
  return listened < hosted.engine.grace_after(needed) + observed.silence_max;
}

void DeviceRules::decide(const Observation& observed) {
  const Moment& now = observed.now;
  const auto since = [&](std::optional<Instant>& time, bool holds) {
    time = holds ? std::optional(time.value_or(now.mono)) : std::nullopt;
  };
  since(behind_since_, observed.behind);
  since(current_since_,
        observed.up && observed.listening && observed.read_all && !observed.summarises);
  deaf_at_ = observed.listening ? std::max(deaf_at_, observed.listening_since) : now.mono;
  summarises_ = observed.summarises;
  has_clock_ = now.plausible();
  if (!has_clock_) return;
  for (auto& [text, hosted] : hosted_) {
    rules::Engine& engine = hosted.engine;
    for (auto& [key, series] : engine.series()) series.unreported = false;
    if (engine.condition().is_missing()) {
      engine.evaluate(now.utc, {.delay = observed.silence_max});
      if (!observed.read_all) continue;
      engine.sweep(now.utc);
      if (!in_grace(hosted, observed)) engine.advance(now.utc - observed.silence_max.count());
      continue;
    }
    const Duration behind_for = now.mono - behind_since_.value_or(now.mono);
    if (behind_since_ && behind_for < kBacklogTimeout) continue;
    engine.evaluate(now.utc,
                    {.gap_from = behind_since_ ? now.utc - (behind_for + kSlack).count() : 0});
    engine.sweep(now.utc);
    const Duration delay = observed.delay + observed.silence_max;
    if (current_since_ && (observed.local || now.mono >= *current_since_ + delay))
      engine.advance(now.utc - delay.count());
  }
}

bool DeviceRules::begin_late(const std::string& condition, const std::string& key,
                             const PastEpisode& open, UtcMicros now) {
  const auto hosted = hosted_.find(condition);
  if (hosted == hosted_.end()) return false;
  rules::Engine& engine = hosted->second.engine;
  // The engine may lack these readings, because a restored one catches up with only an hour.
  rules::FieldValues values = open.last;
  for (std::optional<rules::TimedValue>& value : values) {
    if (value) value->time -= correction().count();
  }
  engine.apply(key, {.time = rules::newest_time(values), .values = values, .history = true}, now);
  if (!engine.series().contains(key)) return false;
  rules::Series& series = engine.series().at(key);
  const UtcMicros began = open.began - correction().count();
  const rules::Episode last = series.alert.episode;
  if (series.met_since || series.values.empty() || last.ended > began ||
      series.alert.last_ok_at > began)
    return false;
  const rules::Verdict verdict = engine.verdict_of(key, series.values);
  if (verdict != rules::Verdict::met && verdict != rules::Verdict::between) return false;
  const UtcMicros newest = std::max(rules::newest_time(series.values), began);
  series.verdict = verdict;
  series.tested_at = series.alert.last_met_at = std::max(newest, series.tested_at.value_or(0));
  series.history_met_since.reset();
  const rules::Episode episode{std::max(began, last.id + 1), last.count + 1, began};
  engine.adopt(key, {rules::State::firing, condition, "gateway", episode, open.value});
  return series.firing();
}

UtcMicros DeviceRules::end_logged(const std::string& condition, const std::string& key) const {
  const auto hosted = hosted_.find(condition);
  if (hosted == hosted_.end() || !hosted->second.engine.series().contains(key)) return 0;
  return hosted->second.engine.series().at(key).end_logged;
}

rules::SeriesStates DeviceRules::alert_states(const std::string& condition) const {
  const rules::Engine& engine = hosted_.at(condition).engine;
  rules::SeriesStates states;
  for (const auto& [key, series] : engine.series()) {
    if (series.alert.state != rules::State::removed)
      states.emplace_hint(states.end(), key, series.alert)->second.condition = condition;
  }
  std::string& problem = states[""].problem = engine.problem();
  if (summarises_ && !engine.condition().is_missing())
    problem = "the device sends only summaries, so the gateway cannot test its readings";
  if (!has_clock_) problem = "this machine cannot evaluate the rule until its clock is set";
  return states;
}

}  // namespace dunlin::gateway
