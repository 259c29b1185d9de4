#pragma once

#include <map>
#include <set>

#include "common/fleet/plan.h"

namespace dunlin::fleet {

// The progress of one device in a rollout. Devices report the states "downloading", "trying",
// "kept" and "failed" under the kind "update"; any other state counts as waiting. The rollout
// skips a device for which it has no release, one with a higher version unless the release is a
// downgrade, and one that fails for a reason of report.h.
enum class Phase { waiting, downloading, trying, kept, failed, skipped };
std::string_view to_string(Phase phase);
// A device reports this state while the budget of its link cannot pay for the download.
inline constexpr char kOverBudget[] = "over_budget";

struct Progress {
  Phase phase = Phase::waiting;
  std::string detail = {};   // why the update failed, or what the device is doing
  Duration took{};           // from the first report to the last one, as the device measured it
  bool over_budget = false;  // the device waits for the operator's consent, as `detail` says
};
// Returns the device's progress according to its latest report. A device counts as failed if it
// began to try the new version and has then been silent for too long.
Progress progress_of(const Plan::Rollout& rollout, const Device& device, Instant now);

struct RolloutStep {
  std::set<NodeId> offered;             // the devices whose desired state has the update
  std::map<Phase, std::size_t> counts;  // the number of devices in each phase
  std::string stop;                     // if not empty: stop the rollout for good, for this reason
  UtcMicros last_failure = 0;
};

// Decides which devices may update now. It depends only on the plan and the devices' reports, so a
// gateway can restart at any time, and the simulator runs the same code.
//
// A first group of devices updates alone. After that, the number of simultaneous updates grows with
// the number of successful ones. A device that is off, or that does not answer, does not hold the
// others up, and neither does one that sleeps or waits for its budget. While a rollout is paused,
// only the devices that have begun go on.
RolloutStep plan_rollout(const Plan& plan, const Plan::Rollout& rollout,
                         const std::map<NodeId, Device>& devices, const Moment& now);

}  // namespace dunlin::fleet
