#include "common/core/replication/origin/anchors.h"

#include <algorithm>

#include "common/core/replication/origin/clock.h"

namespace dunlin::replication {

namespace {

// A clock with a battery drifts this far in a few weeks. Peers move the logical clock as far.
constexpr std::int64_t kToleranceUs = Clock::kAheadMax.count();
constexpr std::int64_t kRebootUs = 1'000'000;  // the least time between two boots

struct Placement {
  TimeSpan own;            // by the boot's own clock
  std::int64_t shift = 0;  // the estimate minus that clock
  UtcMicros first() const { return own.first + shift; }
  UtcMicros last() const { return own.last + shift; }
};

}  // namespace

std::vector<TimeAnchor> estimate_anchors(std::span<const UnanchoredBoot> boots,
                                         AnchoredBoot present) {
  if (boots.empty()) return {};
  present.began = std::clamp<UtcMicros>(present.began, 0, kLatestUtc);
  const UtcMicros before = boots.front().after <= present.began ? boots.front().after : 0;

  // A clock that shows a time before the end of the previous boot has stood still, or was reset.
  std::vector<Placement> placed;
  for (const UnanchoredBoot& boot : boots) {
    const UtcMicros end = placed.empty() ? before : placed.back().last();
    Placement& next = placed.emplace_back();
    next.own = {std::clamp<UtcMicros>(boot.times.first, 0, kLatestUtc),
                std::clamp<UtcMicros>(boot.times.last, 0, kLatestUtc)};
    const bool unset = next.own.first < kEarliestPlausibleUtc;
    if (unset || (next.own.first < end - kToleranceUs && end <= present.began))
      next.shift = end + kRebootUs - next.own.first;
  }

  // No boot ends after the next one begins.
  UtcMicros next = present.began;
  for (auto boot = placed.rbegin(); boot != placed.rend(); ++boot) {
    const std::int64_t room = next - boot->last();
    // Two runs of a good clock may overlap a little, if a gateway has corrected one of them.
    const bool overlaps = room < (boot->shift == 0 ? -kToleranceUs : 0);
    // If nothing is known about the time before a boot, only the next boot can place it.
    if (overlaps || boot->last() < kEarliestPlausibleUtc) boot->shift += room - kRebootUs;
    next = boot->first();
  }
  const bool clock_is_right =
      present.hardware_clock && std::abs(present.anchor_offset.count()) <= kToleranceUs;

  // Answers warn within an estimate's uncertainty. It covers the boot and its pauses, but a short
  // boot has too few readings to cast doubt on long pauses.
  std::vector<TimeAnchor> anchors;
  for (std::size_t i = 0; i < placed.size(); ++i) {
    const Placement& boot = placed[i];
    const std::int64_t length = boot.own.last - boot.own.first;
    const std::int64_t earlier = std::clamp<std::int64_t>(
        boot.first() - (i == 0 ? before : placed[i - 1].last()), 0, length);
    const std::int64_t later = std::clamp<std::int64_t>(
        (i + 1 == placed.size() ? present.began : placed[i + 1].first()) - boot.last(), 0, length);
    const std::int64_t half = (earlier + length + later) / 2;
    const auto uncertainty =
        std::max(static_cast<std::uint64_t>(half + 1), TimeAnchor::kEstimateUs);
    const UtcMicros middle = boot.own.first - earlier + half;
    anchors.push_back({.boot = boots[i].boot,
                       .monotonic_us = middle,
                       .utc_us = std::max<UtcMicros>(middle + boot.shift, 0),
                       .uncertainty_us = clock_is_right && boot.shift == 0
                                             ? static_cast<std::uint64_t>(kRebootUs)
                                             : uncertainty});
  }
  return anchors;
}

}  // namespace dunlin::replication
