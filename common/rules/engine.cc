#include "common/rules/engine.h"

#include <algorithm>
#include <cstdlib>

#include "common/core/log/points.h"
#include "common/rules/detector.h"

namespace dunlin::rules {

namespace {

// The fields of one instant may arrive in several batches, which follow each other this closely.
constexpr Duration kSettleTime = std::chrono::milliseconds(500);
constexpr Duration kWarningLasts = std::chrono::hours(1);
constexpr Duration kGraceMax = std::chrono::minutes(10);
constexpr Duration kRoomEvery = std::chrono::seconds(1);
// A reading that is at most this far ahead comes from an inexact clock, and is no forecast.
constexpr Duration kLeadMax = std::chrono::minutes(1);
constexpr char kOnlyFuture[] = "the readings are dated in the future; check the clocks";

std::string misuse_in(const Condition& condition, const Engine::Input& reading) {
  std::string misuse;
  for (const auto& tag : reading.tags)
    misuse += condition.misuse_of(reading.stream, tag.first, true);
  for (const auto& field : reading.fields) {
    if (misuse.empty()) misuse = condition.misuse_of(reading.stream, field.first, false);
  }
  return misuse;
}

// Returns whether a series has only future samples, or has jumped ahead by more than their spacing.
bool lacks_present(const Series& series, UtcMicros now) {
  if (series.queue.empty()) return !series.tested_at;
  const UtcMicros first = series.queue.begin()->first;
  if (first <= now + kLeadMax.count()) return false;
  if (!series.tested_at || series.queue.size() == 1) return !series.tested_at;
  const std::int64_t spacing = std::next(series.queue.begin())->first - first;
  return std::min(first - now, now - *series.tested_at) > 2 * spacing;
}

bool has_all_fields(const Sample& sample) {
  return std::ranges::all_of(sample.values, [](const auto& each) { return each.has_value(); });
}

// Returns when a sample may be tested. It waits a little for the other fields of its instant.
UtcMicros ready_at(const Sample& sample) {
  if (has_all_fields(sample)) return sample.time;
  return std::max(sample.time, sample.arrived) + kSettleTime.count();
}

}  // namespace

Engine::Engine(Condition condition, UtcMicros now, Options options)
    : condition_(std::move(condition)), options_(std::move(options)), high_watermark_(now) {
  series_[""].alert.episode.id = options_.new_id ? options_.new_id() : 0;
  series_[""].first_seen = now;
}

void Engine::observe(const Input& reading, UtcMicros now) {
  if (!condition_.concerns(reading.stream)) return;
  const Duration lag(std::max<UtcMicros>(reading.logged - reading.time, 0));
  const bool is_forecast = reading.time > reading.logged + kLeadMax.count();
  Sample sample{.time = reading.time, .lag = lag, .history = lag > kLagMax};
  if (condition_.is_missing()) {
    // Imported history has series that ended long ago. They must not count as missing from now on.
    const bool is_point = !tag_value(reading.tags, kDatabaseTag).empty();
    if (is_point && lag > std::max(kLagMax, condition_.hold)) return;
    sample = {.time = std::max(reading.time, reading.logged)};
  }
  if (std::string misuse = misuse_in(condition_, reading); !misuse.empty()) {
    reading_problem_ = std::move(misuse);
    return;
  }
  const Tags tags = condition_.series_tags(reading.stream, reading.tags);
  if (!condition_.selects(tags)) return;
  for (const auto& [field, value] : reading.fields) {
    const std::optional<std::size_t> subject = condition_.subject_of(reading.stream, field);
    if (subject && condition_.is_missing() && std::ranges::count(reading.words, field) > 0 &&
        !condition_.subject_of(reading.stream, "")) {
      expect(series_key(tags), now);
      continue;
    }
    if (subject && condition_.is_detector && std::ranges::count(reading.amounts, field) > 0) {
      condition_.put(sample.values, *subject, {sample.time, kSomeMeasurement});
      continue;
    }
    if (subject && !condition_.put(sample.values, *subject, {sample.time, value}))
      reading_problem_ = "the last reading cannot be compared with the value of the condition";
  }
  if (sample.values.empty()) return;
  const std::string key = series_key(tags);
  reading_problem_.clear();
  if (sample.history)
    reading_problem_ = "the last reading was more than an hour old; check the clocks";
  if (is_forecast && (!series_.contains(key) || lacks_present(series_.at(key), now)))
    reading_problem_ = kOnlyFuture;
  if (const auto known = series_.find(key); is_forecast && known != series_.end())
    note_lead(known->second, reading, now);
  sample.arrived = now;
  enqueue(key, std::move(sample), now);
}

// A fast clock dates each reading equally far ahead, unlike the rows of a forecast.
void Engine::note_lead(Series& series, const Input& reading, UtcMicros now) {
  const std::int64_t step = reading.time - std::exchange(series.future_time, reading.time);
  const std::int64_t waited = reading.logged - std::exchange(series.future_logged, reading.logged);
  if (step > 0 && waited > 0 && std::abs(step - waited) < kLeadMax.count() / 2)
    warn("a sensor's clock is over a minute ahead, which delays its alerts", now);
}

// Returns whether a sample of this series also counts for the series "", as a sign of life of the
// whole stream.
bool Engine::stands_for_stream(const std::string& key, UtcMicros now) {
  if (!condition_.is_missing()) return false;
  const Duration without_plain(now - series_.at("").last_seen);
  if (without_plain > condition_.hold + std::chrono::days(7)) mixed_ = false;
  if (key.empty() && series_.size() > 1) mixed_ = true;
  return !key.empty() && !mixed_;
}

void Engine::enqueue(const std::string& key, Sample sample, UtcMicros now) {
  if (stands_for_stream(key, now) && sample.time <= now + kLeadMax.count())
    push(*series_.begin(), sample, now);
  if (Entry* const entry = admit(key, sample, now)) push(*entry, std::move(sample), now);
}

void Engine::apply(const std::string& key, const Sample& sample, UtcMicros now) {
  if (stands_for_stream(key, now)) take(*series_.begin(), sample, now);
  Entry* const entry = admit(key, sample, now);
  if (entry == nullptr) return;
  drain(*entry, sample.time - 1, now);
  take(*entry, sample, now);
}

void Engine::test_result(const std::string& key, FieldValues values, UtcMicros time) {
  Entry* const entry = admit(key, {time, values}, time);
  if (entry == nullptr) return;
  Series& series = entry->second;
  const bool was_met = series.met_since.has_value();
  series.values = std::move(values);
  high_watermark_ = std::max(high_watermark_, time);
  test(*entry, std::max(time, series.tested_at.value_or(time)));
  // No stored reading tells a restarted host when a duration began.
  if (series.met_since.has_value() != was_met) change_ = Change::alerts;
}

void Engine::push(Entry& entry, Sample sample, UtcMicros now) {
  std::map<UtcMicros, Sample>& queue = entry.second.queue;
  const UtcMicros time = sample.time;
  change_ = std::max(change_, Change::values);
  if (const auto same = queue.find(time); same != queue.end()) {
    merge_values(same->second.values, sample.values);
    if (sample.lag) same->second.lag = sample.lag;
    return;
  }
  queue.emplace(time, std::move(sample));
  with_queue_.insert(entry.first);
  ++queued_;
  const bool is_forecast = time > now + kLeadMax.count();
  if (is_forecast && (future_ + 1) * sample_bytes() > options_.bytes_max / 4) {
    warn("too many readings are dated in the future, so the rule skips the latest ones", now);
    queue.erase(std::prev(queue.end()));
    --queued_;
  } else if (is_forecast) {
    ++future_;
  } else if (queued_ > future_ + 2 * options_.queued_max) {
    drain(entry, now + kLeadMax.count(), now);
  } else if (queued_ > future_ + options_.queued_max) {
    drain(entry, std::min(time - 1, now), now);
  }
}

void Engine::drain(Entry& entry, UtcMicros until, UtcMicros now) {
  std::map<UtcMicros, Sample>& queue = entry.second.queue;
  while (!queue.empty() && queue.begin()->first <= until) {
    take(entry, queue.begin()->second, now);
    queue.erase(queue.begin());
    --queued_;
  }
}

void Engine::evaluate(UtcMicros now, const Delivery& delivery) {
  delivery_ = delivery;
  std::size_t present = 0;
  std::erase_if(with_queue_, [&](const std::string& key) {
    Entry& entry = *series_.find(key);
    const std::map<UtcMicros, Sample>& queue = entry.second.queue;
    UtcMicros until = -kNever;
    for (auto each = queue.begin(); each != queue.end() && each->first <= now; ++each) {
      if (ready_at(each->second) <= now) until = each->first;
    }
    drain(entry, until, now);
    present += static_cast<std::size_t>(
        std::distance(queue.begin(), queue.upper_bound(now + kLeadMax.count())));
    schedule(entry);
    return queue.empty();
  });
  future_ = queued_ - present;
  if (!std::exchange(limits_changed_, false)) return;
  for (Entry& entry : series_) {
    const Series& series = entry.second;
    if (!series.tested_at || verdict_at(entry, now) == series.verdict) continue;
    test(entry, std::max(now, *series.tested_at));
    change_ = Change::alerts;  // no stored reading has the time of this change
  }
}

void Engine::take(Entry& entry, const Sample& sample, UtcMicros now) {
  Series& series = entry.second;
  change_ = std::max(change_, Change::values);
  if (reading_problem_ == kOnlyFuture) reading_problem_.clear();
  if (!sample.history) high_watermark_ = std::max(high_watermark_, sample.time);
  if (condition_.is_missing()) {
    if (merge_values(series.values, sample.values)) take_sign_of_life(entry, sample.time, now);
    return;
  }
  // A concentration may pass 1, so the series keeps the value that shows what it is.
  if (condition_.measures(series.values) && !condition_.measures(sample.values) &&
      sample.time < newest_time(series.values) + kMeasuresFor.count())
    return;
  const bool pending = fires_at(series) != kNever;
  if (pending && *series.met_since < delivery_.gap_from && sample.time > series.tested_at)
    series.met_since.reset();
  if (series.history_met_since < delivery_.gap_from) series.history_met_since.reset();
  pass_hours(entry, sample.time - 1);
  fire_if_due(entry, sample.time - 1);
  if (!merge_values(series.values, sample.values)) {
    const Verdict verdict = verdict_of(entry.first, sample.values);
    // A late reading changes no value, but it can show that the condition was not met throughout.
    if (!has_all_fields(sample) || verdict == Verdict::met) return;
    if (pending && sample.time > series.met_since) series.met_since = series.tested_at;
    if (series.history_met_since && sample.time > series.history_met_since)
      series.history_met_since = newest_time(series.values);
    return;
  }
  if (sample.history && !series.met_since) {
    const Verdict verdict = verdict_of(entry.first, series.values);
    if (verdict != Verdict::met) return series.history_met_since.reset();
    if (!series.history_met_since && condition_.hold > Duration())
      series.history_met_since = newest_time(series.values);
    return;
  }
  if (sample.lag && !sample.history) {
    // One late reading does not show a slow clock. If its duration is over, it waits only briefly.
    const bool overdue = series.lag < kLeadMax && *sample.lag > condition_.hold;
    series.lag =
        *sample.lag - (overdue ? std::max(condition_.hold - kLeadMax, Duration()) : Duration());
  }
  const bool was_firing = series.firing();
  // The sample may be older than the value of another field.
  test(entry, std::max(sample.time, series.tested_at.value_or(sample.time)));
  if (was_firing && !series.firing())
    series.end_logged = sample.lag ? sample.time + sample.lag->count() : now;
}

void Engine::take_sign_of_life(Entry& entry, UtcMicros time, UtcMicros now) {
  Series& series = entry.second;
  series.tested_at = series.met_since = time;
  if (!entry.first.empty()) series.last_seen = std::max(series.last_seen, time);
  // A late backlog does not end a silence.
  if (series.firing() && time <= now - (condition_.hold + delivery_.delay).count()) return;
  series.alert.last_ok_at = time;
  if (series.firing()) {
    series.alert.episode.ended = time;
    transition(entry, State::ok);
  }
  series.alert.state = State::ok;
}

Verdict Engine::verdict_of(const std::string& key, const FieldValues& values) {
  if (condition_.needs_tags() && parsed_.first != key) parsed_ = {key, tags_of_series(key)};
  return condition_.verdict(values, parsed_.second, find_limit_);
}

Verdict Engine::verdict_at(const Entry& entry, UtcMicros time) {
  const Verdict verdict = verdict_of(entry.first, entry.second.values);
  const bool may_fire = verdict == Verdict::met || verdict == Verdict::between;
  return may_fire && condition_.hours && !condition_.hours->includes(time) ? Verdict::clear
                                                                           : verdict;
}

UtcMicros Engine::next_turn(const Entry& entry) {
  const Series& series = entry.second;
  if (!condition_.hours || condition_.is_missing() || series.tested_at < kEarliestPlausibleUtc ||
      (!series.met_since && verdict_of(entry.first, series.values) != Verdict::met))
    return kNever;
  const expression::Hours::Period period = condition_.hours->period_at(*series.tested_at);
  return period.begin > *series.tested_at ? period.begin : period.end;
}

void Engine::pass_hours(Entry& entry, UtcMicros time) {
  for (UtcMicros turn = 0; (turn = next_turn(entry)) <= std::min(time, kNever - 1);) {
    fire_if_due(entry, turn - 1);
    test(entry, turn);
  }
}

void Engine::test(Entry& entry, UtcMicros time) {
  Series& series = entry.second;
  AlertState& alert = series.alert;
  const Verdict verdict = series.verdict = verdict_at(entry, time);
  series.tested_at = time;
  UtcMicros since = std::exchange(series.history_met_since, std::nullopt).value_or(time);
  if (condition_.hours && since < time)
    since = std::clamp(condition_.hours->period_at(time).begin, since, time);
  if (verdict == Verdict::clear) alert.last_ok_at = time;
  if (verdict == Verdict::met) alert.last_met_at = time;
  const State idle = verdict == Verdict::no_limit ? State::withdrawn : State::ok;
  // The episode that a measurement has voided must not pass for one that has ended.
  const bool stays_void = condition_.is_detector && alert.state == State::withdrawn;
  if (!series.firing() && !stays_void) alert.state = idle;
  if (verdict == Verdict::met || (series.firing() && verdict == Verdict::between)) {
    series.met_since = series.met_since.value_or(since);
    return fire_if_due(entry, time);
  }
  series.met_since.reset();
  if (!series.firing()) return;
  alert.episode.ended = time;
  transition(entry, idle);
}

UtcMicros Engine::fires_at(const Series& series) const {
  if (series.firing() || !series.met_since) return kNever;
  // An expected series is not silent if its first reading is only a little ahead.
  if (!series.tested_at && !series.queue.empty() &&
      series.queue.begin()->first <= *series.met_since + kLeadMax.count())
    return kNever;
  // The stream as a whole raises no alert beside those of its series, unless some were skipped.
  if (&series == &series_.begin()->second && condition_.is_missing() && !mixed_ &&
      series_.size() > 1 && cardinality_.text.empty())
    return kNever;
  UtcMicros from = *series.met_since;
  // A silence counts only within one period of the rule's hours.
  while (condition_.hours && condition_.is_missing() && from >= kEarliestPlausibleUtc &&
         from < kNever - 30 * kUtcDay) {
    const expression::Hours::Period period = condition_.hours->period_at(from);
    from = std::max(from, period.begin);
    if (from + condition_.hold.count() < period.end) break;
    from = period.end;
  }
  return from + condition_.hold.count();
}

void Engine::fire_if_due(Entry& entry, UtcMicros time) {
  Series& series = entry.second;
  if (const UtcMicros due = fires_at(series); due == kNever || time < due) return;
  Episode& episode = series.alert.episode;
  const UtcMicros began = *series.met_since;
  // A point that is replaced twice begins two episodes at the same time.
  const std::int64_t by_time = episode.began == began ? episode.id + 1 : began;
  episode = {options_.new_id ? options_.new_id() : by_time, episode.count + 1, began};
  if (condition_.is_missing()) series.alert.last_met_at = time - condition_.hold.count();
  transition(entry, State::firing);
}

void Engine::transition(Entry& entry, State state) {
  Series& series = entry.second;
  series.alert.state = state;
  series.alert.value = condition_.values_text(series.values);
  series.unreported = true;
  change_ = Change::alerts;
  if (options_.on_transition) options_.on_transition(entry.first, series.alert);
}

void Engine::schedule(const Entry& entry) {
  const Series& series = entry.second;
  UtcMicros due = std::min(fires_at(series), next_turn(entry)) + series.lag.count();
  if (!series.queue.empty()) {
    const Sample& next = series.queue.begin()->second;
    const UtcMicros ready = ready_at(next);
    due = next.time <= fires_at(series) ? ready : std::min(due, ready);
  }
  next_due_ = std::min(next_due_, due);
}

void Engine::advance(UtcMicros time) {
  if (condition_.is_missing()) drop_silent_newcomers(time);
  next_due_ = needs_room_ ? room_made_at_ + kRoomEvery.count() : kNever;
  for (Entry& entry : series_) {
    Series& series = entry.second;
    const UtcMicros untested = series.queue.empty() ? kNever : series.queue.begin()->first;
    const UtcMicros known = std::min(time - series.lag.count(), untested - 1);
    pass_hours(entry, known);
    fire_if_due(entry, known);
    // The silence goes on after a late backlog, with which another gateway may have ended it.
    if (condition_.is_missing() && series.firing() && series.tested_at)
      series.alert.last_met_at = std::max(series.alert.last_met_at, *series.tested_at + 1);
    schedule(entry);
  }
}

Duration Engine::grace_after(Duration outage) const {
  return condition_.is_missing() ? std::min({outage, condition_.hold, kGraceMax}) : Duration();
}

void Engine::set_limits(Condition::FindLimit find) {
  find_limit_ = std::move(find);
  limits_changed_ = true;
}

void Engine::set_seeded() {
  if (!std::exchange(seeded_, true)) change_ = Change::alerts;
}

void Engine::expect(const std::string& key, UtcMicros now) {
  if (!condition_.is_missing() || (!key.empty() && series_.contains(key))) return;
  Entry* const entry = key.empty() ? &*series_.begin() : admit(key, {}, now);
  if (entry == nullptr || entry->second.met_since) return;
  entry->second.met_since = now;
  change_ = Change::alerts;
}

void Engine::adopt(const std::string& key, const Alert& notified) {
  const auto found = series_.find(key);
  if (found == series_.end()) return;
  Series& series = found->second;
  if (!condition_.is_missing()) {
    if (series.values.empty()) return;
    if (!series.tested_at) test(*found, newest_time(series.values));
    if (series.verdict == Verdict::clear || series.verdict == Verdict::no_limit) return;
  } else if (!series.met_since) {
    return;
  }
  if (series.alert.last_ok_at > notified.episode.began + condition_.hold.count()) return;
  series.met_since = notified.episode.began;
  series.alert.state = State::firing;
  series.alert.episode = notified.episode;
  series.alert.value = notified.value;
  change_ = Change::alerts;
}

void Engine::adopt_ended(const std::string& key, const AlertState& ended, UtcMicros now) {
  const auto [entry, is_new] =
      series_.try_emplace(key, Series{.first_seen = now, .last_seen = now});
  if (is_new) bytes_ += series_bytes(key);
  AlertState& alert = entry->second.alert;
  if (entry->second.firing() || alert.episode.ended > ended.episode.ended) return;
  if (alert.state == State::waiting) alert.state = State::ok;
  alert.episode = ended.episode;
  alert.value = ended.value;
  alert.last_ok_at = std::max(alert.last_ok_at, ended.episode.ended);
  change_ = Change::alerts;
}

void Engine::shift(const ClockStep& step) {
  const auto move = [&, by = step.to - step.from](UtcMicros& time) {
    time = time > step.since ? time + by : std::min(time, step.since + by);
  };
  for (UtcMicros* time : {&high_watermark_, &room_made_at_, &cardinality_.time, &warning_.time})
    move(*time);
  for (auto& [key, series] : series_) {
    AlertState& alert = series.alert;
    for (UtcMicros* time :
         {&series.first_seen, &series.last_seen, &alert.last_ok_at, &alert.last_met_at})
      move(*time);
    if (series.tested_at) move(*series.tested_at);
    if (series.met_since) move(*series.met_since);
    if (series.history_met_since) move(*series.history_met_since);
    for (std::optional<TimedValue>& value : series.values) {
      if (value) move(value->time);
    }
    for (auto& [time, sample] : std::exchange(series.queue, {})) {
      // The time of a forecast does not come from the host's clock, so it stays.
      if (time <= step.from) move(sample.time);
      for (std::optional<TimedValue>& value : sample.values) {
        if (value) value->time = sample.time;
      }
      sample.arrived = 0;
      const auto [moved, is_new] = series.queue.emplace(sample.time, sample);
      if (is_new) continue;
      merge_values(moved->second.values, sample.values);
      --queued_;
    }
    for (UtcMicros* time : {&alert.episode.began, &alert.episode.ended}) {
      if (!step.was_unset || *time <= step.since) continue;
      move(*time);
      series.unreported = true;
    }
    // If `last_ok_at` moved past the episode's beginning, the channels would hear of its end.
    if (series.firing()) alert.last_ok_at = std::min(alert.last_ok_at, alert.episode.began);
  }
  next_due_ = 0;
  limits_changed_ = limits_changed_ || (condition_.hours && !condition_.is_missing());
  change_ = Change::alerts;
}

const std::string& Engine::problem() const {
  if (!reading_problem_.empty()) return reading_problem_;
  return cardinality_.text.empty() ? warning_.text : cardinality_.text;
}

std::size_t Engine::sample_bytes() const {
  return sizeof(Sample) + 64 + condition_.subjects.size() * sizeof(TimedValue);
}

std::size_t Engine::series_bytes(const std::string& key) const {
  return key.size() + sizeof(Series) + 96 + condition_.subjects.size() * sizeof(TimedValue);
}

Engine::Entry* Engine::admit(const std::string& key, const Sample& sample, UtcMicros now) {
  auto found = series_.find(key);
  if (found == series_.end()) {
    // A comparison needs no state until a reading meets it, so other readings leave half free.
    // Several fields may arrive one by one, however, and a limit may change.
    const bool needed = !sample.history &&
                        (condition_.is_missing() || condition_.subjects.size() > 1 ||
                         condition_.has_limits() || verdict_of(key, sample.values) == Verdict::met);
    if (key.size() > kSeriesKeyBytesMax ||
        bytes_ + series_bytes(key) > options_.bytes_max / (needed ? 1 : 2)) {
      needs_room_ = needs_room_ || needed;
      if (needed) next_due_ = std::min(next_due_, room_made_at_ + kRoomEvery.count());
      return nullptr;
    }
    found = series_.emplace(key, Series{.first_seen = now}).first;
    bytes_ += series_bytes(key);
  }
  Series& series = found->second;
  const Duration span =
      std::clamp<Duration>(condition_.hold, std::chrono::seconds(1), std::chrono::minutes(1));
  series.established = series.established || now - series.first_seen >= span.count();
  series.last_seen = now;
  return &*found;
}

void Engine::sweep(UtcMicros now) {
  for (Warning* const each : {&cardinality_, &warning_}) {
    if (now - each->time > kWarningLasts.count()) each->text.clear();
  }
  if (needs_room_ && now - room_made_at_ >= kRoomEvery.count()) make_room(now);
  // A sensor may report changes only, so a comparison forgets nothing while it has room.
  if (!condition_.is_missing() && bytes_ < options_.bytes_max / 4) return;
  forget_if([&](Entry& entry) {
    Series& series = entry.second;
    const Duration lifetime = condition_.hold + std::chrono::days(series.established ? 7 : 1);
    if (now - series.last_seen <= lifetime.count() || !series.queue.empty()) return false;
    if (!series.firing()) {
      const bool needs_values =
          condition_.subjects.size() > 1 || condition_.has_limits() || condition_.hours;
      return !series.met_since && (!needs_values || !cardinality_.text.empty());
    }
    if (!condition_.is_missing() && cardinality_.text.empty()) return false;
    series.met_since.reset();
    transition(entry, State::removed);
    return false;
  });
}

void Engine::forget_if(const std::function<bool(Entry&)>& ended) {
  for (auto each = std::next(series_.begin()); each != series_.end();) {
    if (each->second.unreported || !ended(*each)) {
      ++each;
      continue;
    }
    bytes_ -= series_bytes(each->first);
    queued_ -= each->second.queue.size();
    with_queue_.erase(each->first);
    each = series_.erase(each);
  }
}

void Engine::note_cardinality(UtcMicros now) {
  cardinality_.time = now;
  if (!cardinality_.text.empty()) return;
  std::vector<std::string_view> keys;
  for (const Entry& each : series_) keys.push_back(each.first);
  const std::string tag = busiest_tag(keys);
  cardinality_.text =
      condition_.subjects.at(0) + " has too many series, so the rule skips some new ones; " +
      (tag.empty() ? "their tags are too long" : "the tag " + tag + " has the most values");
}

// Forgets series that do not meet the comparison: the newcomers, and then others beyond half of all
// series. A `missing` rule gets its room from drop_silent_newcomers().
void Engine::make_room(UtcMicros now) {
  needs_room_ = false;
  room_made_at_ = now;
  note_cardinality(now);
  const std::size_t idle_max = series_.size() / 2;
  std::size_t idle = 0;
  forget_if([&](const Entry& entry) {
    const Series& series = entry.second;
    if (series.met_since || !series.queue.empty() || next_turn(entry) != kNever) return false;
    return !series.established || ++idle > idle_max;
  });
}

void Engine::drop_silent_newcomers(UtcMicros time) {
  std::size_t firing = 0, due = 0;
  const auto is_newcomer = [](const Entry& each) {
    return !each.first.empty() && !each.second.established;
  };
  const auto is_due = [&](const Entry& each) {
    return is_newcomer(each) && fires_at(each.second) <= time;
  };
  for (const Entry& each : series_) {
    if (is_newcomer(each) && each.second.firing()) ++firing;
    if (is_due(each)) ++due;
  }
  if (due == 0 || firing + due <= kSilentNewcomersMax) return;
  note_cardinality(time + delivery_.delay.count());
  forget_if([&](const Entry& each) { return is_due(each) && ++firing > kSilentNewcomersMax; });
}

}  // namespace dunlin::rules
