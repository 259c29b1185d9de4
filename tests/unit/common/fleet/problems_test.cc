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

TEST(ManageProblems, AFailedUpdateStopsTheRolloutWithAWarning) {
  const Moment now{Instant(), kEarliestPlausibleUtc};
  Plan plan;
  Plan::Rollout& rollout = plan.rollouts.emplace_back(Plan::Rollout{{"r1"}, "fleet", "pi", "0.3"});
  Device pump{{{1}}, "pump", "north", "pi", "0.2.0", true, true};
  const auto step = [&] { return plan_rollout(plan, rollout, {{pump.node, pump}}, now); };
  EXPECT_FALSE(rollout_problem(rollout, step()));
  rollout.state = fleet::RolloutState::decode("paused by ada");
  EXPECT_EQ(rollout_problem(rollout, step())->code, "rollout_paused");
  rollout.state = {};
  rollout.state = fleet::RolloutState::decode("stopped by hand");
  EXPECT_EQ(rollout_problem(rollout, step())->severity, Problem::Severity::notice);
  pump.hear({"update", "r1", "failed", "no room"}, 1, now);
  EXPECT_EQ(rollout_problem(rollout, step())->severity, Problem::Severity::warning);
  EXPECT_EQ(device_problems(plan, pump, now).at(0).code, "update_failed");
}

}  // namespace
}  // namespace dunlin::fleet
