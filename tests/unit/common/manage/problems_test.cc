#include "common/manage/problems.h"

#include <gtest/gtest.h>

namespace dunlin::manage {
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

TEST(ManageProblems, AFailedUpdateStopsTheRolloutWithAWarning) {
  const Moment now{Instant(), kEarliestPlausibleUtc};
  Plan plan;
  Plan::Rollout& rollout = plan.rollouts.emplace_back(Plan::Rollout{{"r1"}, "fleet", "pi", "0.3"});
  Device pump{{{1}}, "pump", "north", "pi", "0.2.0", true, true};
  const auto step = [&] { return plan_rollout(plan, rollout, {{pump.node, pump}}, now); };
  EXPECT_FALSE(rollout_problem(rollout, step()));
  rollout.stopped = "stopped by hand";
  EXPECT_EQ(rollout_problem(rollout, step())->severity, Problem::Severity::notice);
  pump.hear({"update", "r1", "failed", "no room"}, 1, now);
  EXPECT_EQ(rollout_problem(rollout, step())->severity, Problem::Severity::warning);
  EXPECT_EQ(device_problems(plan, pump, now).at(0).code, "update_failed");
}

}  // namespace
}  // namespace dunlin::manage
