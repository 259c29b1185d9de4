#include "common/core/replication/origin/anchors.h"

#include <gtest/gtest.h>

namespace dunlin::replication {
namespace {

constexpr UtcMicros kLastAnchored = 1'790'000'000'000'000, kHour = 3'600'000'000;
constexpr double kUnset = -static_cast<double>(kLastAnchored / kHour);

UtcMicros at_hour(double hour) {
  return kLastAnchored + static_cast<UtcMicros>(hour * kHour);
}

// Takes the hours at which boots of one hour began by their own clocks. Returns the estimated
// hours, with ~ for those that are approximate.
std::string estimate(std::vector<double> own, double present, double present_own,
                     UtcMicros after = kLastAnchored, bool hardware_clock = true) {
  std::vector<UnanchoredBoot> boots;
  for (const double hour : own)
    boots.push_back({boots.size() + 1, {at_hour(hour), at_hour(hour + 1)}, after});
  const auto anchors = estimate_anchors(
      boots, {at_hour(present), Duration(at_hour(present) - at_hour(present_own)), hardware_clock});
  std::string text;
  for (std::size_t i = 0; i < boots.size(); ++i) {
    const TimeAnchor& anchor = anchors.at(i);
    const UtcMicros began = boots[i].times.first + anchor.utc_us - anchor.monotonic_us;
    text += std::string(i == 0 ? "" : " ") +
            (anchor.uncertainty_us >= TimeAnchor::kEstimateUs ? "~" : "") +
            std::to_string(std::lround(static_cast<double>(began - kLastAnchored) / kHour));
  }
  return text;
}

TEST(Anchors, AGoodBatteryClockStaysRight) {
  EXPECT_EQ(estimate({0, 20}, 48, 48), "0 20");
  EXPECT_EQ(estimate({0, 20}, 48, 48.01), "0 20") << "it may drift a little";
  EXPECT_EQ(estimate({0, 20}, 48, 48, at_hour(1e6)), "0 20") << "the logical clock was ahead";
  EXPECT_EQ(estimate({0, 20}, 48, 1e6), "~0 ~20") << "the clock has failed at some time";
}

TEST(Anchors, WithoutAHardwareClockEachBootIsAnEstimate) {
  EXPECT_EQ(estimate({0, 20}, 48, 48, kLastAnchored, false), "~0 ~20") << "NTP came first";
}

TEST(Anchors, BootsMoveOnlyAsFarAsTheirOrderDemands) {
  EXPECT_EQ(estimate({0, 1}, 71, 2), "~0 ~1") << "the clock stood still";
  EXPECT_EQ(estimate({-6, -5}, 71, -4), "~0 ~1") << "it was behind before, too";
  EXPECT_EQ(estimate({kUnset, kUnset}, 71, kUnset), "~0 ~1");
  EXPECT_EQ(estimate({kUnset, kUnset}, 71, 71), "~0 ~1") << "NTP came before the program";
}

TEST(Anchors, FirstBootsEndJustBeforeTheFirstKnownTime) {
  EXPECT_EQ(estimate({kUnset, kUnset}, 71, kUnset, 0), "~69 ~70");
}

TEST(Anchors, NoBootEndsAfterTheNextBegins) {
  EXPECT_EQ(estimate({1e6}, 48, 48), "~47");
  EXPECT_EQ(estimate({12, 22}, 48, 50), "~12 ~22") << "the clock has local time";
}

}  // namespace
}  // namespace dunlin::replication
