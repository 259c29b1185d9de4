#include "gateway/rules/gathering.h"

#include <algorithm>
#include <set>
#include <string_view>

namespace dunlin::gateway {

namespace {

bool is_change_after(const rules::Alert& told, const rules::Alert& alert) {
  return alert.state != rules::State::withdrawn &&
         (alert.state != told.state || alert.episode.id != told.episode.id);
}

// Returns how often a series had fired or ended at the time of an alert.
std::int64_t changes_until(const rules::Alert& alert) {
  constexpr std::int64_t kCountMax = std::int64_t{1} << 40;  // a device may report any count
  return 2 * std::clamp<std::int64_t>(alert.episode.count, 0, kCountMax) -
         (alert.state == rules::State::firing ? 1 : 0);
}

}  // namespace

rules::Alert skip_to_present(const rules::Alert& due, const rules::AlertState& present) {
  if (due.state != rules::State::ok || present.episode.id <= due.episode.id) return due;
  return {present.state, due.condition, due.evaluator, present.episode, present.value};
}

void Gathering::note_change(const Key& key, const rules::Alert& alert, Instant now) {
  const auto found = series_.find(key);
  if (found == series_.end() || !is_change_after(found->second.told, alert)) return;
  Series& series = found->second;
  // If the state is the same as before, the series has been in the other one meanwhile.
  series.changes += alert.state == series.owed ? 2 : 1;
  series.owed = alert.state;
  series.changed_at = now;
}

void Gathering::note_message(const Key& key, const rules::Alert& alert, Instant now) {
  if (period_ == Duration()) return;
  const bool gathered = gathers(key, alert);
  Series& series = series_[key];
  Rule& rule = rules_[key.rule];
  if (series.messages == 0 || series.told.condition != alert.condition) {
    series = {.messages = 1, .changed_at = now};
  } else if (gathered) {
    series.flaps = true;
    Duration& hold = alert.state == rules::State::firing ? series.firing_hold : series.ok_hold;
    if (now >= series.changed_at + hold) hold = std::min(kHoldFactor * hold, period_);
    if (now >= rule.round_ends_at) rule.round_ends_at = now + period_;
  } else if (!is_change_after(series.told, alert)) {
    series.told.state = series.owed = alert.state;
    return;
  } else if (series.messages < kOwnMessages) {
    ++series.messages;
  } else if (rule.spent++ == 0) {
    rule.refilled_at = now;
  }
  series.told = alert;
  series.told_at = now;
  series.owed = alert.state;
  series.changes = 0;
}

void Gathering::advance(Instant now) {
  std::erase_if(series_, [&](const auto& each) { return now >= each.second.changed_at + period_; });
  std::set<std::string_view> in_use;
  for (const auto& [key, series] : series_) in_use.insert(key.rule);
  for (auto& [name, rule] : rules_) {
    for (; rule.spent > 0 && now >= rule.refilled_at + period_; --rule.spent)
      rule.refilled_at += period_;
  }
  std::erase_if(rules_, [&](const auto& each) {
    return each.second.spent == 0 && !in_use.contains(each.first);
  });
}

bool Gathering::gathers(const Key& key, const rules::Alert& alert) const {
  const auto found = series_.find(key);
  if (found == series_.end()) return false;
  const Series& series = found->second;
  if (series.told.condition != alert.condition || !is_change_after(series.told, alert))
    return false;
  return series.flaps ||
         (series.messages == kOwnMessages && rules_.at(key.rule).spent == kSharedMessages);
}

Instant Gathering::due_at(const Key& key, const rules::Alert& alert) const {
  if (!gathers(key, alert)) return {};
  const Series& series = series_.at(key);
  const Instant round_ends_at = rules_.at(key.rule).round_ends_at;
  const Instant round_began_at = round_ends_at - period_;
  Duration hold = alert.state == rules::State::firing ? series.firing_hold : series.ok_hold;
  if (alert.state == rules::State::firing && series.told.state != rules::State::firing)
    hold = std::min(hold, kAlarmHoldMax);
  return std::min(series.changed_at + hold,
                  series.told_at < round_began_at ? round_began_at : round_ends_at);
}

std::int64_t Gathering::changes(const Key& key, const rules::Alert& alert) const {
  if (!gathers(key, alert)) return 0;
  const Series& series = series_.at(key);
  // The count of episodes includes those that were too short to be noted. Problems lack it.
  return std::max(
      {std::int64_t{1}, series.changes, changes_until(alert) - changes_until(series.told)});
}

}  // namespace dunlin::gateway
