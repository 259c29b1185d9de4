#include "common/fleet/rollout.h"

#include <gtest/gtest.h>

namespace dunlin::fleet {
namespace {

class RolloutOnPaidLinks : public testing::Test {
 protected:
  RolloutOnPaidLinks() { plan_.rollouts.push_back({{"r1"}, "fleet", "pi", "2.0", 5, 10}); }
  Device& add(const std::string& state = "") {
    NodeId id;
    id.bytes[0] = static_cast<std::uint8_t>(devices_.size());
    Device& device = devices_[id] = {.node = id, .device_class = "pi", .managed = true, .up = true};
    if (!state.empty()) device.hear({"update", "r1", state}, 1, {});
    return device;
  }
  RolloutStep step(Duration since = {}) {
    return plan_rollout(plan_, plan_.rollouts[0], devices_, {Instant(since), since.count()});
  }
  Plan plan_;
  std::map<NodeId, Device> devices_;
};

TEST_F(RolloutOnPaidLinks, ADeviceThatWaitsForItsBudgetKeepsItsOfferAndTakesNoPlace) {
  add(kOverBudget);
  add();
  EXPECT_EQ(step().offered.size(), 2U);
  EXPECT_EQ(step().counts[Phase::failed], 0U);
}

TEST_F(RolloutOnPaidLinks, AnOfferWaitsForASleepingDeviceAndHoldsNobodyUp) {
  add("kept");
  const NodeId awake = add().node;
  Device& sleeper = add();
  sleeper.up = false;
  sleeper.sleeps = true;
  sleeper.silence_max = std::chrono::hours(6);
  for (const int minutes : {0, 10, 20})
    EXPECT_EQ(step(std::chrono::minutes(minutes)).offered, (std::set{awake, sleeper.node}));
  sleeper.hear({"update", "r1", "trying"}, 1, {});
  EXPECT_EQ(step(std::chrono::hours(5)).counts[Phase::failed], 0U);
  EXPECT_EQ(step(std::chrono::hours(7)).counts[Phase::failed], 1U);
}

class RefusedRollout : public RolloutOnPaidLinks {
 protected:
  RefusedRollout() { plan_.rollouts[0].update.manifest = "archive/amd64=A"; }
  Device& add_running(const std::string& version) {
    Device& device = add();
    device.version = version;
    device.target = "archive/amd64";
    return device;
  }
};

TEST_F(RefusedRollout, ADeviceWithAHigherVersionGetsOnlyADowngrade) {
  const NodeId higher = add_running("10.0").node;
  const NodeId equal = add_running("2.0").node;
  plan_.rollouts[0].first_percent = 100;
  EXPECT_EQ(step().offered, std::set{equal});
  EXPECT_EQ(step().counts[Phase::skipped], 1U);
  plan_.rollouts[0].manifests["A"] = {"2.0", true};
  EXPECT_EQ(step().offered, (std::set{higher, equal}));
  plan_.rollouts[0].manifests["A"] = {"1.0", false};
  EXPECT_EQ(step().counts[Phase::skipped], 2U) << "the manifest counts, and not the row";
}

TEST_F(RefusedRollout, OnlyTheCodeOfAFailureExcusesIt) {
  const std::string words = "version 1 is older than 2; use --downgrade if you mean it";
  for (const char* const reason : {kLowerVersion, kOtherTarget, kWouldNotStart})
    add_running("1.0").hear({"update", "r1", "failed", "no", 0, reason}, 1, {});
  EXPECT_EQ(step().counts[Phase::skipped], 3U);
  EXPECT_EQ(step().stop, "");
  add_running("1.0").hear({"update", "r1", "failed", words}, 1, {});
  EXPECT_EQ(step().counts[Phase::failed], 1U);
  EXPECT_NE(step().stop, "");
}

}  // namespace
}  // namespace dunlin::fleet
