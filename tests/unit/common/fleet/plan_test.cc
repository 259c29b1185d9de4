#include "common/fleet/plan.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/fleet/rollout.h"

namespace dunlin::fleet {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;
using testing::Pair;

constexpr Moment kPlanNow{Instant(1h), kEarliestPlausibleUtc};

std::uint64_t order_at(UtcMicros time) {
  return static_cast<std::uint64_t>(time / 1000) << 16;
}

Device device_in_north(std::uint8_t number = 1) {
  Device pump{{{number}}, "pump", "north", "pi", "0.2.0", true, true};
  pump.target = "image/pi/u-boot";
  return pump;
}

TEST(PlanTest, TheNarrowestScopeWins) {
  Plan plan;
  const Device pump = device_in_north();
  plan.settings = {{"cell:south", {"k", "south", 9}}, {"device:pond", {"k", "pond", 9}}};
  EXPECT_EQ(plan.desired_for(pump, 0), DesiredState());
  for (const char* scope : {"fleet", "class:pi", "cell:north", "device:pump"}) {
    plan.settings.insert({scope, {"k", scope, 5}});
    EXPECT_THAT(plan.desired_for(pump, 0).settings, ElementsAre(Pair("k", scope)));
    EXPECT_THAT(plan.scopes_of_settings(pump), ElementsAre(Pair("k", scope)));
  }
  plan.settings.find("device:pump")->second = {"k", std::nullopt, 7};
  EXPECT_EQ(plan.desired_for(pump, 0), (DesiredState{{{"k", "cell:north"}}, 7}));
}

TEST(PlanTest, ADefinitionReplacesWhatWiderScopesSayAboutItsInput) {
  Plan plan;
  Device pump = device_in_north();
  plan.settings = {{"fleet", {"input.a.interval", "1s", 1}},
                   {"fleet", {"input.ab.type", "host", 1}},
                   {"cell:north", {"input.a.stream", "s", 1}},
                   {"cell:north", {"input.a", "{}", 1}},
                   {"device:pump", {"input.a.password", "p", 1}}};
  const auto settings = [&] { return settings_text(plan.desired_for(pump, 0).settings); };
  EXPECT_EQ(settings(), "input.a={}\ninput.a.password=p\ninput.a.stream=s\ninput.ab.type=host\n");
  plan.settings.insert({"device:pump", {"input.a", "false", 2}});
  EXPECT_EQ(settings(), "input.a=false\ninput.ab.type=host\n");
}

TEST(PlanTest, TheNameAndTheIdsOfADeviceAreOneScope) {
  Plan plan;
  Device pump = device_in_north();
  pump.inherited = {"device:02"};
  const std::string scopes[] = {"device:pump", "device:02", "device:" + pump.node.to_string()};
  for (const std::string& older : scopes) {
    for (const std::string& newer : scopes) {
      if (older == newer) continue;
      plan.settings = {
          {"fleet", {"k", "wide", 9}}, {older, {"k", "old", 1}}, {newer, {"k", "new", 2}}};
      EXPECT_THAT(plan.desired_for(pump, 0).settings, ElementsAre(Pair("k", "new")));
      EXPECT_THAT(plan.scopes_of_settings(pump), ElementsAre(Pair("k", newer)));
      plan.settings.find(newer)->second.value.reset();
      EXPECT_THAT(plan.desired_for(pump, 0).settings, ElementsAre(Pair("k", "wide")));
    }
  }
}

TEST(PlanTest, AReplacedBoardKeepsOnlyItsSettings) {
  Plan plan;
  plan.settings = {{"fleet", {"k", "new", 9}}};
  plan.rules = {{{"warm", "a.b > 1", "siren"}, "fleet", ""}};
  Device pump = device_in_north();
  pump.replaced = true;
  pump.hear({"settings", "", "applied", "", 5, settings_text({{"k", "old"}})}, 1, kPlanNow);
  EXPECT_EQ(plan.desired_for(pump, 0), (DesiredState{{{"k", "old"}}, 5}));
}

TEST(PlanTest, ACommandStaysUntilItExpiresOrHasAResult) {
  Plan plan;
  Device pump = device_in_north();
  const Command command{"c1", "flush", "", "ada", 100};
  plan.commands = {{"fleet", command}, {"device:pump", command}};
  EXPECT_THAT(plan.desired_for(pump, 99).commands, ElementsAre(command));
  EXPECT_THAT(plan.desired_for(pump, 100).commands, ElementsAre());
  pump.hear({"command", "c1", "running"}, 1, kPlanNow);
  EXPECT_THAT(plan.desired_for(pump, 99).commands, ElementsAre(command));
  pump.hear({"command", "c1", "failed"}, 2, kPlanNow);
  EXPECT_THAT(plan.desired_for(pump, 99).commands, ElementsAre());
}

TEST(PlanTest, ALateReportReplacesOnlyAReportFromTheFuture) {
  Device pump = device_in_north();
  pump.hear({"settings", "", "applied"}, order_at(kPlanNow.utc), kPlanNow);
  pump.hear({"settings", "", "trying"}, order_at(kPlanNow.utc - 5000), kPlanNow);
  EXPECT_EQ(pump.heard("settings")->report.state, "applied");
  pump.hear({"settings", "", "refused"}, order_at(kPlanNow.utc + 9000 * kUtcDay), kPlanNow);
  EXPECT_EQ(pump.heard("settings")->report.state, "refused");
  pump.hear({"settings", "", "reverted"}, order_at(kPlanNow.utc), kPlanNow);
  EXPECT_EQ(pump.heard("settings")->report.state, "reverted");
}

TEST(PlanTest, ADeviceCannotFillTheGatewaysMemoryWithReports) {
  Device pump = device_in_north();
  pump.hear({"settings", "", "applied"}, 1, kPlanNow);
  for (std::uint64_t i = 2; i < 1000; ++i)
    pump.hear({"command", std::to_string(i), "done"}, i << 16, kPlanNow);
  EXPECT_EQ(pump.reports.size(), 256U);
  EXPECT_NE(pump.heard("settings"), nullptr);
  EXPECT_NE(pump.heard("command", "999"), nullptr);
}

// A rollout to 20 devices, of which 2 update first.
class RolloutTest : public ::testing::Test {
 protected:
  RolloutTest() {
    for (std::uint8_t i = 1; i <= 20; ++i) devices_[{{i}}] = device_in_north(i);
    plan_.rollouts.push_back({{"r1", "ab", 1min, 5min}, "cell:north", "pi", "0.3.0", 10, 20});
  }
  void reports(std::uint8_t device, const char* state) {
    devices_.at({{device}}).hear({"update", "r1", state}, ++order_, kPlanNow);
  }
  RolloutStep step(Duration later = {}) const {
    return plan_rollout(plan_, plan_.rollouts.back(), devices_,
                        {kPlanNow.mono + later, later.count()});
  }
  std::vector<int> offered(Duration later = {}) const {
    std::vector<int> numbers;
    for (const NodeId& node : step(later).offered) numbers.push_back(node.bytes[0]);
    return numbers;
  }

  Plan plan_;
  std::map<NodeId, Device> devices_;
  std::uint64_t order_ = 0;
};

TEST_F(RolloutTest, ADeviceOutsideTheScopeCannotStopIt) {
  devices_.at({{1}}).cell = "south";
  reports(1, "failed");
  EXPECT_EQ(step().stop, "");
}

TEST_F(RolloutTest, TheFirstGroupUpdatesAloneAndThenTheGroupsGrow) {
  EXPECT_THAT(offered(), ElementsAre(1, 2));
  reports(1, "kept");
  reports(2, "trying");
  EXPECT_THAT(offered(), ElementsAre(2));
  reports(2, "kept");
  EXPECT_THAT(offered(), ElementsAre(3, 4));
  reports(3, "kept");
  reports(4, "kept");
  EXPECT_THAT(offered(), ElementsAre(5, 6, 7, 8));
}

TEST_F(RolloutTest, SkipsDevicesThatAreOffOrOfAnotherClassOrCell) {
  devices_.at({{1}}).up = false;
  devices_.at({{2}}).device_class = "pc";
  devices_.at({{3}}).cell = "south";
  devices_.at({{4}}).managed = false;
  EXPECT_THAT(offered(), ElementsAre(5, 6));
}

TEST_F(RolloutTest, DevicesThatNeverBeginOrNeverFinishTheirDownloadPassTheirPlacesOn) {
  EXPECT_THAT(offered(9min), ElementsAre(1, 2));
  EXPECT_THAT(offered(10min), ElementsAre(3, 4));
  reports(1, "downloading");
  reports(2, "downloading");
  EXPECT_THAT(offered(23h), ElementsAre(1, 2));
  EXPECT_EQ(offered(25h).size(), 4U);
}

TEST_F(RolloutTest, ADeviceThatFallsSilentCountsAsFailed) {
  reports(1, "trying");
  EXPECT_EQ(step(10min).stop, "");
  EXPECT_EQ(step(11min).stop, "the update failed on 1 of 2 devices (pump)");
  EXPECT_THAT(step(11min).offered, ElementsAre());
}

TEST_F(RolloutTest, FailuresThatAnotherGatewayHearsCountToo) {
  devices_[{{99}}] = {{{99}}, "remote"};
  reports(99, "failed");
  EXPECT_NE(step().stop, "");
}

TEST_F(RolloutTest, APauseLetsNoDeviceBeginAndTheOthersFinish) {
  reports(1, "kept");
  reports(2, "kept");
  reports(3, "kept");
  reports(4, "downloading");
  reports(5, "trying");
  EXPECT_THAT(offered(), ElementsAre(4, 5, 6));
  plan_.rollouts.back().state = fleet::RolloutState::decode("paused by ada");
  EXPECT_THAT(offered(), ElementsAre(4, 5));
  reports(4, "kept");
  reports(5, "kept");
  EXPECT_THAT(offered(), ElementsAre());
  EXPECT_EQ(step().stop, "");
  plan_.rollouts.back().state = {};
  EXPECT_THAT(offered(), ElementsAre(6, 7, 8, 9, 10));
}

TEST_F(RolloutTest, FailuresStopAPausedRollout) {
  plan_.rollouts.back().state = fleet::RolloutState::decode("paused by ada");
  reports(1, "failed");
  EXPECT_EQ(step().stop, "the update failed on 1 of 2 devices (pump)");
}

TEST_F(RolloutTest, ANewerRolloutTakesTheDevices) {
  plan_.rollouts.insert(plan_.rollouts.begin(), {{"r2"}, "fleet", "pi", "0.3.1"});
  EXPECT_THAT(offered(), ElementsAre());
}

TEST(PlanRules, ADeviceGetsNoRuleThatItCannotRun) {
  Plan plan;
  plan.rules = {{.rule = {"plain"}, .scope = "fleet"},
                {.rule = {"limits"}, .scope = "fleet", .has_limits = true},
                {.rule = {"renamed"}, .scope = "fleet", .renamed = true}};
  Device device{.managed = true};
  EXPECT_EQ(plan.desired_for(device, 0).rules, std::vector<Rule>{{"plain"}});
}

}  // namespace
}  // namespace dunlin::fleet
