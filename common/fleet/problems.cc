#include "common/fleet/problems.h"

#include <algorithm>

#include "common/base/problem_table.h"
#include "common/rules/condition.h"

namespace dunlin::fleet {

namespace {

constexpr std::size_t kShownDetailBytesMax = 300, kShownSeriesMax = 5;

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
  std::string names;
  SeriesWords words;
  UtcMicros since = 0;
  for (const auto& [key, state] : series) {
    if (state.state != rules::State::firing) continue;
    if (first == nullptr) first = &state;
    const UtcMicros began = state.episode.began;
    if (began != 0 && (since == 0 || began < since)) since = began;
    if (++count > kShownSeriesMax) continue;
    names += count == 1 ? " for " : ", ";
    words = find_words ? find_words(key, state.value)
                       : SeriesWords{tags_text(rules::tags_of_series(key)), state.value};
    names += words.name.empty() ? "the readings without tags"
                                : foreign_text(words.name, kShownDetailBytesMax);
  }
  if (first == nullptr) return std::nullopt;
  if (count > kShownSeriesMax)
    names += " and " + std::to_string(count - kShownSeriesMax) + " more series";
  if (count == 1 && words.name.empty()) names.clear();
  std::string cause =
      "The rule " + rule + " fires" + names + ": " + rules::title_of(first->condition) + ".";
  if (count == 1 && !first->value.empty())
    cause += " The value was " + foreign_text(words.value, kShownDetailBytesMax) + ".";
  return make_problem("rule_firing", std::move(cause), {.since = since});
}

std::optional<Problem> rollout_problem(const Plan::Rollout& rollout, const RolloutStep& step) {
  if (rollout.state.is_paused())
    return make_notice(
        "rollout_paused",
        "The rollout " + rollout.update.rollout + " of version " + rollout.version + " was " +
            rollout.state.text() + ".",
        {.advice = "No further device updates until you run `dunlin rollout resume " +
                   rollout.update.rollout + "`."});
  if (!rollout.state.has_stopped()) return std::nullopt;
  const auto failed = step.counts.find(Phase::failed);
  const bool fails = failed != step.counts.end() && failed->second > 0;
  return notice_unless(
      fails,
      make_problem(
          "update_failed",
          "The rollout " + rollout.update.rollout + " of version " + rollout.version +
              " has stopped: " + rollout.state.text(),
          {.advice =
               "Start a new rollout with `dunlin rollout start`, or delete this one's row from the "
               "table fleet_rollouts."}));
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
  if (const Plan::Rollout* const rollout = plan.rollout_for(device)) {
    const Progress progress = progress_of(*rollout, device, now.mono);
    if (progress.phase == Phase::failed)
      problems.push_back(
          make_problem("update_failed", "The update to version " + rollout->version +
                                            " has failed: " + shown_detail(progress.detail)));
    if (progress.over_budget && !rollout->state.has_stopped())
      problems.push_back(make_notice("budget_low", "The update to version " + rollout->version +
                                                       " waits: " + shown_detail(progress.detail)));
  }
  for (Problem& problem : problems) problem.node = device.node;
  return problems;
}

}  // namespace dunlin::fleet
