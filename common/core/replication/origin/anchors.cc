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

  // The error of the present clock has built up over all pauses since the last anchor.
  std::int64_t error = present.anchor_offset.count();
  if (std::abs(error) <= kToleranceUs) error = 0;
  for (auto i = std::ssize(placed) - 1; i >= 0; --i) {
    Placement& boot = placed[static_cast<std::size_t>(i)];
    const bool newest = &boot == &placed.back();
    const UtcMicros next = newest ? present.began : (&boot + 1)->first();
    const std::int64_t room = next - boot.last();
    if (boot.first() + error < std::max(before, kEarliestPlausibleUtc) && error < 0)
      error = 0;  // the clock went ahead after this boot
    std::int64_t shift = boot.shift != 0 && error == 0 ? room : std::min(room, error);
    if (boot.last() < kEarliestPlausibleUtc) {
      shift = room - kRebootUs;  // nothing is known about the time before
    } else if (shift > 0) {
      shift = shift / (i + 2) * (i + 1);
      if (error > 0) error = shift;
    } else if (shift < 0 && shift == room) {
      // Two runs of a good clock may overlap a little, if a gateway has corrected one of them.
      shift = boot.shift == 0 && room >= -kToleranceUs ? 0 : room - kRebootUs;
    }
    boot.shift += shift;
  }

  // Answers warn within an estimate's uncertainty. It covers the boot and its pauses, but a short
  // boot has too few readings to cast doubt on long pauses.
  std::vector<TimeAnchor> anchors;
  for (std::size_t i = 0; i < placed.size(); ++i) {
    const Placement& boot = placed[i];
    const std::int64_t half = (boot.own.last - boot.own.first) / 2;
    const std::int64_t pause =
        std::min(boot.first() - (i == 0 ? before : placed[i - 1].last()),
                 (i + 1 == placed.size() ? present.began : placed[i + 1].first()) - boot.last());
    const auto uncertainty =
        static_cast<std::uint64_t>(half + 1 + std::clamp<std::int64_t>(pause, 0, 2 * half));
    anchors.push_back({.boot = boots[i].boot,
                       .monotonic_us = boot.own.first + half,
                       .utc_us = std::max<UtcMicros>(boot.first() + half, 0),
                       .uncertainty_us = boot.shift == 0
                                             ? static_cast<std::uint64_t>(kRebootUs)
                                             : std::max(uncertainty, TimeAnchor::kEstimateUs)});
  }
  return anchors;
}

}  // namespace dunlin::replication
