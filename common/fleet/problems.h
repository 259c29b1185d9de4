#pragma once

#include <functional>

#include "common/base/problems/problem.h"
#include "common/fleet/rollout.h"
#include "common/rules/alert_state.h"

namespace dunlin::fleet {

// These functions describe what needs a person, for the status of agents and gateways.

// Returns a problem if the device has refused or reverted its settings.
std::optional<Problem> settings_problem(const std::string& state, const std::string& detail);
// Returns the problem of a device whose desired state has a revoked signer.
Problem signer_problem();
// Returns a sentence for people about the alert of a series.
using FindWords = std::function<std::string(const std::string& series, const std::string& value)>;
// Returns a problem if the rule fires for any series of a device. It describes the first few,
// without `find_words` by their tags.
std::optional<Problem> firing_problem(const std::string& rule, const rules::SeriesStates& series,
                                      const FindWords& find_words = {});
// Returns a notice if the rollout is paused, or if failures have stopped it lately.
std::optional<Problem> rollout_problem(const Plan::Rollout& rollout, const RolloutStep& step,
                                       UtcMicros now);
// Returns the parts of the plan that a device has not carried out. Each problem names the device.
std::vector<Problem> device_problems(const Plan& plan, const Device& device, const Moment& now);

}  // namespace dunlin::fleet
