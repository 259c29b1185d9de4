#include <gtest/gtest.h>

#include "common/fleet/plan.h"

namespace dunlin::fleet {
namespace {

TEST(DeviceLabels, BeatTheCellAndFollowAReplacement) {
  Plan plan;
  plan.settings = {{"cell:north", {"log.level", "warn", 1}},
                   {"label:lab", {"log.level", "debug", 3}}};
  plan.rollouts.emplace_back().scope = "label:lab";
  plan.labels = {{"old", "lab", true, 2}, {"old", "unused", true, 4}};
  Device device{.node = {}, .cell = "north"};
  device.labels = labels_by_node(plan.labels, {{"old", "new"}})["new"];
  EXPECT_EQ(plan.desired_for(device, 0).settings.at("log.level"), "debug");
  EXPECT_EQ(plan.desired_for(device, 0).settings_time, 3);
  EXPECT_NE(plan.rollout_for(device), nullptr);

  plan.labels.push_back({"new", "lab", false, 5});
  device.labels = labels_by_node(plan.labels, {{"old", "new"}})["new"];
  EXPECT_EQ(plan.desired_for(device, 0).settings.at("log.level"), "warn");
  EXPECT_EQ(plan.desired_for(device, 0).settings_time, 5);
  EXPECT_EQ(plan.rollout_for(device), nullptr);
}

TEST(ReportedConfiguration, IsUnknownAfterAnotherDigest) {
  Device device{NodeId()};
  device.hear({"configuration", "", "changed", "", 7, "0Ttables"}, 1, {});
  device.hear({"configuration", "digest", "unchanged", "", 7}, 2, {});
  EXPECT_NE(device.configuration(), nullptr);
  device.hear({"configuration", "digest", "unchanged", "", 8}, 3, {});
  EXPECT_EQ(device.configuration(), nullptr);
}

}  // namespace
}  // namespace dunlin::fleet
