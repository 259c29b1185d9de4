#include "common/fleet/rollout.h"

#include <algorithm>
#include <cmath>

#include "common/base/problems/problem.h"
#include "common/base/text/text.h"

namespace dunlin::fleet {

namespace {

// A device that returns to its old version needs this much time to boot and to report.
constexpr Duration kReturnTakes = std::chrono::minutes(5);
// If devices do not begin an offered update, the offer moves on to other devices at this interval.
constexpr Duration kOfferLasts = std::chrono::minutes(10);
// A download that reports nothing for this long no longer keeps other devices waiting.
constexpr Duration kDownloadCounts = std::chrono::hours(24);
constexpr std::size_t kNamedMax = 3;  // the reason for a stop names so many devices
constexpr std::string_view kPhases[] = {"waiting", "downloading", "trying",
                                        "kept",    "failed",      "skipped"};

// Returns why a device has refused a release through no fault of the release, or "".
std::string reason_to_skip(const Report& report) {
  if (report.state != "failed") return "";
  if (report.data == kOtherTarget) return "the device could not take this rollout; start a new one";
  return report.data == kWouldNotStart || report.data == kLowerVersion ? report.detail : "";
}

// Returns the progress of a device that has not begun.
Progress progress_at_start(const Plan::Rollout& rollout, const Device& device) {
  const Result<Update> update = rollout.update_for(device);
  if (!update.ok()) return {Phase::skipped, update.error().context};
  // Until the manifest is here, no device could download the release anyway.
  const auto known = rollout.manifests.find(update->manifest);
  const Plan::Rollout::Manifest manifest =
      known != rollout.manifests.end() ? known->second : Plan::Rollout::Manifest{rollout.version};
  if (manifest.downgrade || manifest.version.empty() || !is_older(manifest.version, device.version))
    return {};
  return {Phase::skipped, "the device runs the higher version " + foreign_text(device.version) +
                              "; use --downgrade if you mean it"};
}

}  // namespace

std::string_view to_string(Phase phase) {
  return kPhases[static_cast<std::size_t>(phase)];
}

Progress progress_of(const Plan::Rollout& rollout, const Device& device, Instant now) {
  const Device::Heard* const heard = device.heard("update", rollout.update.rollout);
  if (heard == nullptr) return progress_at_start(rollout, device);
  if (std::string why = reason_to_skip(heard->report); !why.empty())
    return {Phase::skipped, std::move(why)};
  Progress progress{Phase::waiting, heard->report.detail, Duration(heard->report.number)};
  if (const auto* name = std::ranges::find(kPhases, heard->report.state); name != std::end(kPhases))
    progress.phase = static_cast<Phase>(name - std::begin(kPhases));
  progress.over_budget = heard->report.state == kOverBudget;
  if (progress.phase == Phase::trying &&
      now > heard->at + rollout.update.rollback_after + kReturnTakes + device.silence_max)
    return {Phase::failed, "the device has not reported since it began to try the new version",
            progress.took + (now - heard->at)};
  return progress;
}

RolloutStep plan_rollout(const Plan& plan, const Plan::Rollout& rollout,
                         const std::map<NodeId, Device>& devices, const Moment& now) {
  RolloutStep step;
  std::vector<NodeId> ready;  // node ids are hashes, so their order is a fair random sample
  std::vector<NodeId> sleeping;
  std::vector<std::string> failed_on;
  std::size_t own = 0, own_ended = 0, busy = 0, busy_sleeping = 0;
  for (const auto& [node, device] : devices) {
    // A gateway offers the update only to the devices that it hears itself (`is_own`), but it
    // counts the results of all devices.
    const bool is_own = device.managed && plan.rollout_for(device) == &rollout;
    if (!is_own && device.heard("update", rollout.update.rollout) == nullptr) continue;
    if (!is_own && !device.cell.empty() && !device.replaced && !device.is_in(rollout.scope))
      continue;
    const Progress progress = progress_of(rollout, device, now.mono);
    const Phase phase = progress.phase;
    step.counts[phase] += 1;
    if (phase == Phase::failed) {
      const UtcMicros at = device.heard("update", rollout.update.rollout)->logged;
      step.last_failure = std::max(step.last_failure, std::min(at, now.utc));
      if (failed_on.size() < kNamedMax) failed_on.push_back(device.name);
    }
    if (!is_own || phase == Phase::skipped) continue;
    own += 1;
    if (progress.over_budget) {
      if (!rollout.state.is_paused()) step.offered.insert(node);
    } else if (phase == Phase::waiting && (device.up || device.sleeps)) {
      (device.sleeps ? sleeping : ready).push_back(node);
    }
    if (phase == Phase::kept || phase == Phase::failed) own_ended += 1;
    if (phase == Phase::downloading || phase == Phase::trying) step.offered.insert(node);
    const bool downloads =
        phase == Phase::downloading && (device.up || device.sleeps) &&
        now.mono < device.heard("update", rollout.update.rollout)->at + kDownloadCounts;
    if (phase == Phase::trying || downloads) (device.sleeps ? busy_sleeping : busy) += 1;
  }
  const auto first = std::max<std::size_t>(
      static_cast<std::size_t>(std::ceil(static_cast<double>(own) * rollout.first_percent / 100)),
      1);
  const std::size_t kept = step.counts[Phase::kept], failed = step.counts[Phase::failed];
  const std::size_t decided = std::max(first, kept + failed);
  if (!rollout.state.has_stopped() &&
      static_cast<double>(failed) * 100 > rollout.failures_percent * static_cast<double>(decided))
    step.stop = "the update failed on " + std::to_string(failed) + " of " +
                std::to_string(decided) + (decided == 1 ? " device" : " devices") + " (" +
                joined(failed_on, ", ") + (failed > kNamedMax ? " and others)" : ")");
  if (rollout.state.has_stopped() || !step.stop.empty()) {
    step.offered.clear();
    return step;
  }
  if (rollout.state.is_paused()) return step;
  const std::size_t at_once = own_ended < first ? first - own_ended : std::max(first, kept);
  const std::size_t places = std::min(ready.size(), at_once - std::min(at_once, busy));
  const auto turn = static_cast<std::uint64_t>(std::max<UtcMicros>(now.utc - rollout.time, 0) /
                                               kOfferLasts.count());
  for (std::size_t i = 0; i < places; ++i)
    step.offered.insert(ready[static_cast<std::size_t>((turn * places + i) % ready.size())]);
  // Devices that sleep need hours, so they have places of their own, and their offers do not move
  // on. In the first group they get only the places that the others leave.
  std::size_t taken = busy_sleeping + (own_ended < first ? busy + places : 0);
  for (const NodeId& node : sleeping) {
    if (taken++ < at_once) step.offered.insert(node);
  }
  return step;
}

}  // namespace dunlin::fleet
