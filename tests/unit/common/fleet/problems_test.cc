#include "common/fleet/problems.h"

#include <gtest/gtest.h>

namespace dunlin::fleet {
namespace {

TEST(ManageProblems, ARefusalCountsUntilTheOperatorChangesTheSettings) {
  const Moment now{Instant(), kEarliestPlausibleUtc};
  Plan plan;
  plan.settings.insert({"fleet", {"log.level", "loud", 5}});
  Device pump{{{1}}, "pump"};
  pump.hear({"settings", "", "refused", "no such level", 5}, 1, now);
  ASSERT_EQ(device_problems(plan, pump, now).size(), 1U);
  EXPECT_EQ(device_problems(plan, pump, now)[0].node, pump.node);
  plan.settings.begin()->second = {"log.level", "info", 6};
  EXPECT_TRUE(device_problems(plan, pump, now).empty());
}

TEST(ManageProblems, ARuleFiresForTheReportedSeriesUntilTheDeviceBeginsAnew) {
  const Moment now{Instant(), kEarliestPlausibleUtc};
  const Rule rule{"warm", "a.t > 1", ""};
  Device shop{{{1}}, "shop"};
  std::uint64_t order = 0;
  const auto fires = [&](const std::string& unit) {
    const rules::AlertState state{rules::State::firing, rule.condition, {20, 1}, "5"};
    shop.hear(report_of("warm", rules::series_key({{"unit", unit}}), state), ++order, now);
  };
  shop.hear(report_of("warm", {rules::State::ok, rule.condition, {10}}), ++order, now);
  fires("left");
  EXPECT_EQ(firing_problem("warm", shop.series_states(rule)).value().cause,
            "The rule warm fires for \"unit=left\": a.t > 1. The value was \"5\".");
  for (int i = 0; i < 3000; ++i) fires(std::string(4000, 'x') + std::to_string(i));
  EXPECT_TRUE(shop.alerts_refused);
  EXPECT_LT(shop.alerts.size(), 2100U);
  shop.hear(report_of("warm", {rules::State::ok, rule.condition, {30}}), ++order, now);
  EXPECT_FALSE(firing_problem("warm", shop.series_states(rule)));
  EXPECT_EQ(shop.alert_bytes, 0U);
}

TEST(ManageProblems, AStoppedRolloutLeavesNoProblem) {
  const Moment now{Instant(), kEarliestPlausibleUtc};
  Plan plan;
  Plan::Rollout& rollout = plan.rollouts.emplace_back(Plan::Rollout{{"r1"}, "fleet", "pi", "0.3"});
  rollout.time = now.utc;
  Device pump{{{1}}, "pump", "north", "pi", "0.2.0", true, true};
  pump.target = "image/pi/u-boot";
  EXPECT_FALSE(rollout_problem(rollout, {}, now.utc));
  pump.hear({"update", "r1", "failed", "no room"}, 1, now);
  EXPECT_EQ(device_problems(plan, pump, now).at(0).code, "update_failed");
  rollout.state = RolloutState::decode("paused by ada");
  EXPECT_EQ(rollout_problem(rollout, {}, now.utc)->code, "rollout_paused");
  rollout.state = RolloutState::decode("the update failed on 1 of 1 device");
  EXPECT_EQ(rollout_problem(rollout, {}, now.utc)->severity, Problem::Severity::notice);
  EXPECT_FALSE(rollout_problem(rollout, {}, now.utc + 8 * kUtcDay));
  EXPECT_TRUE(device_problems(plan, pump, now).empty());
  rollout.state = RolloutState::decode("stopped by ada");
  EXPECT_FALSE(rollout_problem(rollout, {}, now.utc));
}

TEST(ManageProblems, RepeatedCrashesAreAProblemForADayOrUntilARestart) {
  const Moment now{Instant(), kEarliestPlausibleUtc};
  std::uint64_t order = static_cast<std::uint64_t>(now.utc / 1000) << 16;
  Device pump{{{1}}, "pump"};
  pump.hear({kAbsence, "crashed", "ended", "signal 11", 1, "2"}, ++order, now);
  EXPECT_TRUE(device_problems({}, pump, now).empty());
  pump.hear({kAbsence, "crashed", "ended", "signal 11", 2, "3"}, ++order, now);
  EXPECT_EQ(device_problems({}, pump, now).at(0).code, "crashing");
  EXPECT_TRUE(device_problems({}, pump, {now.mono, now.utc + 2 * kUtcDay}).empty());
  pump.hear({kAbsence, "stopped", "ended", "", 3}, ++order, now);
  EXPECT_TRUE(device_problems({}, pump, now).empty());
}

TEST(MixedRollout, EachDeviceTakesTheReleaseThatFitsAndTheOthersAreSkipped) {
  Plan plan;
  plan.rollouts = {{{"new", "archive/amd64=A image/pi/u-boot=I package/amd64=P"}, "fleet"},
                   {{"old", "package/arm64=Q package/amd64=R"}, "fleet"},
                   {{"oldest", "package/arm64=S"}, "fleet"}};
  const auto device = [](const char* version, const char* target, const char* device_class = "") {
    Device made{{{1}}, "pump", "north", device_class, version, true, true};
    made.target = target;
    return made;
  };
  const auto manifest = [&](const Device& of) {
    const Plan::Rollout* const rollout = plan.rollout_for(of);
    return rollout == nullptr ? "" : rollout->update_for(of)->manifest;
  };
  EXPECT_EQ(manifest(device("0.5.0", "package/amd64", "any")), "P");
  EXPECT_EQ(manifest(device("0.5.0", "archive/amd64")), "A");
  EXPECT_EQ(manifest(device("0.5.0", "package/arm64")), "Q");
  EXPECT_EQ(manifest(device("0.5.0", "archive/armhf")), "");
  EXPECT_EQ(manifest(device("0.10.0", "", "pi")), "");
  EXPECT_FALSE(plan.is_superseded(plan.rollouts[1]));
  EXPECT_TRUE(plan.is_superseded(plan.rollouts[2]));
}

}  // namespace
}  // namespace dunlin::fleet
