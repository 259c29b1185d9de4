#include "common/fleet/problems.h"

#include <algorithm>

#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"

namespace dunlin::fleet {

namespace {

constexpr std::size_t kShownDetailBytesMax = 300, kShownSeriesMax = 5;
constexpr std::size_t kPlainSentenceBytesMax = 120;
constexpr UtcMicros kStopShownFor = 7 * kUtcDay;  // from the last failure

std::string shown_detail(const std::string& detail) {
  return foreign_text(detail, kShownDetailBytesMax);
}

bool has_rows_for(const Plan& plan, const std::string& scope, UtcMicros now) {
  const auto [setting, settings_end] = plan.settings.equal_range(scope);
  const auto [command, commands_end] = plan.commands.equal_range(scope);
  return std::any_of(setting, settings_end,
                     [](const auto& row) { return row.second.value.has_value(); }) ||
         std::any_of(command, commands_end,
                     [now](const auto& row) { return row.second.expires > now; }) ||
         std::ranges::count(plan.rules, scope, &Plan::ScopedRule::scope) > 0 ||
         std::ranges::count(plan.rollouts, scope, &Plan::Rollout::scope) > 0;
}

// Lasts until the device has run for a day, or has been stopped or rebooted on purpose.
std::optional<Problem> crashes_problem(const Device& device, UtcMicros now) {
  const Device::Heard* const crash = device.heard(kAbsence, "crashed");
  if (crash == nullptr || now > crash->logged + kUtcDay) return std::nullopt;
  for (const char* const cause : {"stopped", "rebooted"}) {
    const Device::Heard* const other = device.heard(kAbsence, cause);
    if (other != nullptr && other->logged > crash->logged) return std::nullopt;
  }
  const int count = number_from<int>(crash->report.data).value_or(0);
  if (count < kRepeatedCrashes) return std::nullopt;
  return make_problem(
      "crashing", "Dunlin has crashed " + std::to_string(count) +
                      " times in a row. The device reports: " + shown_detail(crash->report.detail));
}

}  // namespace

std::optional<Problem> settings_problem(const std::string& state, const std::string& detail) {
  if (state != "refused" && state != "reverted") return std::nullopt;
  return make_problem("settings_refused",
                      "The device has " + state + " its new settings: " + shown_detail(detail));
}

Problem signer_problem() {
  return make_problem(
      "not_managed", "The device still has the settings and rules that a revoked gateway gave it.");
}

std::optional<Problem> firing_problem(const std::string& rule, const rules::SeriesStates& series,
                                      const FindWords& find_words) {
  const rules::AlertState* first = nullptr;
  std::size_t count = 0;
  std::string names, tags;
  UtcMicros since = 0;
  for (const auto& [key, state] : series) {
    if (state.state != rules::State::firing) continue;
    if (first == nullptr) first = &state;
    const UtcMicros began = state.episode.began;
    if (began != 0 && (since == 0 || began < since)) since = began;
    if (++count > kShownSeriesMax) continue;
    if (find_words) {
      // A device chooses parts of the sentence. Quote one that has room to pose as our advice.
      const std::string sentence = find_words(key, state.value);
      const bool plain =
          sentence.size() <= kPlainSentenceBytesMax && sentence.find('`') == sentence.npos;
      names += (plain ? sentence : shown_detail(sentence)) + " ";
      continue;
    }
    tags = tags_text(rules::tags_of_series(key));
    names += count == 1 ? " for " : ", ";
    names += tags.empty() ? "the readings without tags" : foreign_text(tags, kShownDetailBytesMax);
  }
  if (first == nullptr) return std::nullopt;
  if (find_words) {
    names += "The rule " + rule + " fires";
    if (count > kShownSeriesMax)
      names += ", also for " + count_of(count - kShownSeriesMax, "more sensor");
    return make_problem("rule_firing", names + ".", {.since = since});
  }
  if (count > kShownSeriesMax)
    names += " and " + std::to_string(count - kShownSeriesMax) + " more series";
  if (count == 1 && tags.empty()) names.clear();
  std::string cause = "The rule " + rule + " fires" + names + ": " + first->condition + ".";
  if (count == 1 && !first->value.empty())
    cause += " The value was " + foreign_text(first->value, kShownDetailBytesMax) + ".";
  return make_problem("rule_firing", std::move(cause), {.since = since});
}

std::optional<Problem> rollout_problem(const Plan::Rollout& rollout, const RolloutStep& step,
                                       UtcMicros now) {
  if (rollout.state.is_paused())
    return make_notice(
        "rollout_paused",
        "The rollout " + rollout.update.rollout + " of version " + rollout.version + " was " +
            rollout.state.text() + ".",
        {.advice = "No further device updates until you run `dunlin rollout resume " +
                   rollout.update.rollout + "`."});
  // A device that fails returns to its old version, so this only tells the operator what has
  // happened.
  if (rollout.state.reason.empty() ||
      now > std::max(rollout.time, step.last_failure) + kStopShownFor)
    return std::nullopt;
  return make_notice("update_failed",
                     "The rollout " + rollout.update.rollout + " of version " + rollout.version +
                         " has stopped: " + rollout.state.reason + ".",
                     {.advice = "`dunlin rollout list " + rollout.update.rollout + "` shows why."});
}

std::vector<Problem> device_problems(const Plan& plan, const Device& device, const Moment& now) {
  std::vector<Problem> problems;
  if (device.replaced) return problems;
  if (device.class_uncertified && has_rows_for(plan, "class:" + device.device_class, now.utc)) {
    problems.push_back(make_problem(
        "class_not_certified", "The device gets no settings, rules and commands of the class " +
                                   foreign_text(device.device_class) +
                                   ", because its certificate lacks it."));
  }
  const Device::Heard* const received = device.heard("received");
  if (received != nullptr && received->report.state == "revoked")
    problems.push_back(signer_problem());
  if (const Device::Heard* const heard = device.heard("settings")) {
    const std::optional<Problem> refused =
        settings_problem(heard->report.state, heard->report.detail);
    // Leave out a refusal of settings that the operator has changed since.
    if (refused && heard->report.number >= plan.desired_for(device, now.utc).settings_time)
      problems.push_back(*refused);
  }
  if (std::optional<Problem> crashes = crashes_problem(device, now.utc))
    problems.push_back(*std::move(crashes));
  if (const Plan::Rollout* const rollout = plan.rollout_for(device);
      rollout != nullptr && !rollout->state.has_stopped()) {
    const Progress progress = progress_of(*rollout, device, now.mono);
    if (progress.phase == Phase::failed)
      problems.push_back(
          make_problem("update_failed", "The update to version " + rollout->version +
                                            " has failed: " + shown_detail(progress.detail)));
    if (progress.over_budget)
      problems.push_back(make_notice("budget_low", "The update to version " + rollout->version +
                                                       " waits: " + shown_detail(progress.detail)));
  }
  for (Problem& problem : problems) problem.node = device.node;
  return problems;
}

}  // namespace dunlin::fleet
