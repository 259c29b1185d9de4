// Single cases of presence and lag. The scenario lag_and_peers combines such faults at random.
#include <gmock/gmock.h>

#include "common/api/status/node_state.h"
#include "tests/simulation/run.h"
#include "tests/simulation/seeds.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

class FleetPresence : public testing::Test {
 protected:
  using State = replication::PeerState;
  static constexpr std::size_t kDevice = 2;

  FleetPresence() {
    options_.light = true;
    options_.gateways = options_.agents = 2;
  }
  void TearDown() override { EXPECT_THAT(cluster_->problems(), testing::IsEmpty()); }
  Cluster& start() {
    cluster_.emplace(options_).node(kDevice).options().clock = {};
    return *cluster_;
  }
  replication::NodeStatus seen_by(std::size_t gateway) {
    SimNode& node = cluster_->node(gateway);
    node.run(cluster_->now());
    for (const replication::NodeStatus& each : node.replica().status(node.moment())) {
      if (each.node == cluster_->node(kDevice).id()) return each;
    }
    return {};
  }
  api::Lag lag_at(std::size_t gateway) {
    const replication::NodeStatus status = seen_by(gateway);
    return api::lag_of(status, cluster_->node(gateway).moment());
  }
  void take_readings(int count, Duration distance) {
    for (std::int64_t n = 0; n < count; ++n) {
      cluster_->node(kDevice).sample({"air", {{"n", FieldType::int64, "", 0}}}, {&n, 1});
      cluster_->run_for(distance);
    }
  }

  ClusterOptions options_;
  std::optional<Cluster> cluster_;
};

TEST(LagAndPeers, MatchTheTruthUnderRandomFaults) {
  const auto scenario = std::ranges::find(scenarios(), "lag_and_peers", &Scenario::name);
  for_seeds(3, [&](std::uint64_t seed) {
    EXPECT_THAT(scenario->run({.seed = seed + 1}).problems, testing::IsEmpty());
  });
}

TEST_F(FleetPresence, ALateGatewayLearnsOfADeadDeviceAndRemembersItAlone) {
  Cluster& cluster = start();
  cluster.crash(1);
  take_readings(6, 10s);
  cluster.crash(kDevice);
  cluster.run_for(1h);
  const replication::NodeStatus known = seen_by(0);
  cluster.bus().forget_retained();
  cluster.start(1);
  cluster.run_for(20s);
  cluster.crash(0);
  cluster.crash_for(1, 1s);
  cluster.run_for(5s);
  EXPECT_EQ(seen_by(1).state, State::down);
  EXPECT_EQ(seen_by(1).cell, "cell");
  EXPECT_EQ(seen_by(1).last_seen, known.last_seen);
  EXPECT_THAT(seen_by(1).speaks, testing::Pointee(*known.speaks)) << "rules need its class";
  EXPECT_EQ(lag_at(1).staleness / 1min, 60);
}

TEST_F(FleetPresence, LagIsTheAgeOfTheBacklogAndNotOfTheOutage) {
  options_.pacing.catch_up_bytes_per_second = 50;
  Cluster& cluster = start();
  cluster.crash(1);
  cluster.node(kDevice).jump_clock(3h);
  take_readings(6, 10s);
  cluster.partition_for(kDevice, 6h);
  cluster.run_for(5h);
  take_readings(363, 10s);
  EXPECT_EQ(lag_at(0).age / 1min, 60);
  cluster.crash(kDevice);
  cluster.crash_for(0, 1min);
  cluster.run_for(2min);
  EXPECT_EQ(lag_at(0).age / 1min, 62);
}

TEST_F(FleetPresence, AHungLinkShowsWhenTheNextReadingIsOverdue) {
  options_.cell_size = options_.gateways_per_cell = 1;
  Cluster& cluster = start();
  take_readings(10, 1min);
  EXPECT_TRUE(seen_by(0).live && seen_by(1).live);
  cluster.bus().partition(cluster.node(kDevice).client_id());
  take_readings(1, 1min);
  for (const std::size_t gateway : {0U, 1U}) {
    EXPECT_FALSE(seen_by(gateway).live);
    EXPECT_EQ(lag_at(gateway).staleness / 10s, 11);
  }
}

TEST_F(FleetPresence, AllGatewaysGiveUpADeviceSoonAfterItsCableIsPulled) {
  options_.cell_size = options_.gateways_per_cell = 1;
  Cluster& cluster = start();
  take_readings(60, 1s);
  cluster.bus().partition(cluster.node(kDevice).client_id());
  take_readings(80, 1s);
  EXPECT_TRUE(api::is_away(seen_by(0)) && api::is_away(seen_by(1)));
  cluster.bus().heal(cluster.node(kDevice).client_id());
  take_readings(60, 1s);
  EXPECT_FALSE(api::is_away(seen_by(0)) || api::is_away(seen_by(1)));
}

TEST_F(FleetPresence, ADeviceThatStopsTakingReadingsIsNeverAway) {
  Cluster& cluster = start();
  for (const Duration distance : {1s, 30s, 60s, 110s, 290s}) {
    take_readings(20, distance);
    for (Duration passed{}; passed < 20min; passed += 2s) {
      cluster.run_for(2s);
      ASSERT_FALSE(api::is_away(seen_by(0))) << distance / 1s << " s, after " << passed / 1s;
    }
  }
}

TEST_F(FleetPresence, ADeviceThatStopsTakingReadingsIsNeverOverdue) {
  Cluster& cluster = start();
  for (const Duration distance : {1s, 6s}) {
    take_readings(60, distance);
    EXPECT_FALSE(cluster.run_until([&] { return !seen_by(0).live; }, 30min))
        << cluster.now().time_since_epoch() / 1s << " s, silent for "
        << seen_by(0).unknown_for / 1s;
  }
}

TEST_F(FleetPresence, ADeviceWithAScheduleJoinsWhenItGetsItsRights) {
  options_.pacing.send_interval = 10min;
  options_.paid_link = LinkModel{};
  Cluster& cluster = start();
  cluster.bus().set_rights(cluster.node(kDevice).client_id(), false);
  take_readings(60, 1min);
  EXPECT_LE(cluster.audit().sent_messages(kDevice), 12U);
  cluster.bus().set_rights(cluster.node(kDevice).client_id(), true);
  EXPECT_TRUE(cluster.run_until([&] { return converged(cluster); }, 11min));
}

TEST_F(FleetPresence, ASleepingDeviceNeedsNoRetainedMessages) {
  options_.pacing.send_interval = 1h;
  options_.pacing.disconnect = true;
  options_.paid_link = LinkModel{};
  Cluster& cluster = start();
  cluster.bus().hide_retained_from_wildcards();
  take_readings(50, 1min);
  cluster.crash_for(0, 1s);
  cluster.run_for(1min);
  EXPECT_EQ(seen_by(0).state, State::asleep);
  EXPECT_TRUE(cluster.run_until([&] { return converged(cluster); }, 11min));
  cluster.crash(kDevice);
  cluster.run_for(80min);
  EXPECT_EQ(seen_by(0).state, State::down);
}

}  // namespace
}  // namespace dunlin::simulation
