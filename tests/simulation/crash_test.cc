// Crashes at any moment, failing disks and lost databases. Acknowledged readings must survive.
//
// check: medium -- Clones.*
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/simulation/scenario.h"
#include "tests/simulation/seeds.h"

namespace dunlin::simulation {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;
using testing::IsEmpty;

TEST(Crash, FleetConvergesAfterNodesCrashAtRandomMoments) {
  for_seeds(8, [](std::uint64_t seed) {
    Cluster cluster(random_options(seed));
    cluster.append_randomly(milliseconds(200), 20, seconds(40));
    cluster.cause_chaos({.mean = seconds(2)}, seconds(40));
    cluster.run_for(seconds(55));
    cluster.heal();
    EXPECT_THAT(settle(cluster, {.settles_within = minutes(1)}), IsEmpty());
  });
}

TEST(Crash, FleetConvergesAfterCrashesWithBusAndDiskFaults) {
  for_seeds(10, [](std::uint64_t seed) {
    ClusterOptions options = random_options(seed);
    add_bus_faults(options);
    add_disk_faults(options);
    options.crash_after_ack = 0.01;
    Cluster cluster(options);
    cluster.append_randomly(milliseconds(300), 20, seconds(40));
    cluster.cause_chaos({.mean = seconds(3), .reflash = true}, seconds(40));
    cluster.run_for(seconds(55));
    cluster.heal();
    EXPECT_THAT(settle(cluster, {.settles_within = minutes(1)}), IsEmpty());
  });
}

TEST(Crash, FleetConvergesAfterTheGatewayCrashesRightAfterAnAck) {
  for_seeds(4, [](std::uint64_t seed) {
    ClusterOptions options = random_options(seed);
    options.crash_after_ack = 0.1;
    Cluster cluster(options);
    cluster.append_randomly(milliseconds(300), 20, seconds(40));
    cluster.run_for(seconds(60));
    cluster.heal();
    EXPECT_THAT(settle(cluster, {.settles_within = minutes(1)}), IsEmpty());
  });
}

TEST(Crash, FleetConvergesAfterDiskFaults) {
  for_seeds(5, [](std::uint64_t seed) {
    ClusterOptions options = random_options(seed);
    add_disk_faults(options);
    Cluster cluster(options);
    cluster.append_randomly(milliseconds(300), 20, seconds(40));
    cluster.run_for(seconds(60));
    cluster.heal();
    EXPECT_THAT(settle(cluster, {.crashes = false, .settles_within = minutes(1)}), IsEmpty());
  });
}

// An agent loses its database repeatedly. It must start new logs each time, and replication must
// continue.
TEST(Crash, ReflashedAgentsOpenNewEpochs) {
  for_seeds(4, [](std::uint64_t seed) {
    Cluster cluster(random_options(seed));
    cluster.append_randomly(milliseconds(200), 20, seconds(60));
    for (int n = 1; n <= 4; ++n) {
      cluster.after(seconds(10 * n), [&, n] {
        const std::size_t agent = 1 + static_cast<std::size_t>(n) % (cluster.size() - 1);
        cluster.reflash(agent);
        cluster.after(seconds(1), [&cluster, agent] { cluster.start(agent); });
      });
    }
    cluster.run_for(seconds(60));
    EXPECT_THAT(settle(cluster, {.settles_within = minutes(1)}), IsEmpty());
  });
}

// The gateway loses its database. Agents send again everything that they still have.
TEST(Crash, AgentsRefillAGatewayThatLostItsDatabase) {
  for_seeds(3,
            [](std::uint64_t seed) {
              Cluster cluster(random_options(seed));
              cluster.append_randomly(milliseconds(200), 20, seconds(40));
              cluster.run_for(seconds(20));
              cluster.reflash(Cluster::kGateway);
              cluster.after(seconds(2), [&] { cluster.start(Cluster::kGateway); });
              cluster.run_for(seconds(20));
              EXPECT_THAT(settle(cluster, {.crashes = false, .settles_within = seconds(10)}),
                          IsEmpty());
            },
            {10});
}

// Some brokers lose retained messages. Nodes must then discover agents from their regular traffic.
TEST(Crash, GatewayFindsAgentsWithoutTheirRetainedHellos) {
  for_seeds(3, [](std::uint64_t seed) {
    Cluster cluster(random_options(seed));
    cluster.append_randomly(milliseconds(200), 20, seconds(40));
    cluster.run_for(seconds(10));
    cluster.crash(Cluster::kGateway);
    cluster.run_for(seconds(20));
    cluster.bus().forget_retained();
    cluster.start(Cluster::kGateway);
    cluster.run_for(seconds(10));
    EXPECT_THAT(settle(cluster, {.crashes = false, .settles_within = minutes(1)}), IsEmpty());
  });
}

// Two clones of an agent write conflicting versions of one log. They share an MQTT client id, so
// they keep disconnecting each other. With some seeds, this loses the message that carries the
// winning version to the gateway.
TEST(Clones, DeliverTheirReadingsAfterALostPushOfTheWinningBranch) {
  using namespace std::chrono_literals;
  for_seeds(6, [](std::uint64_t seed) {
    Cluster cluster({.seed = seed, .agents = 1, .light = true});
    const std::size_t original = cluster.first_agent();
    std::int64_t written = 0;
    const auto write = [&](std::size_t node) {
      const std::int64_t value[] = {++written};
      cluster.node(node).sample({"air", {{"n", FieldType::int64, "", 0}}}, value);
    };
    write(original);
    cluster.run_for(30s);
    cluster.crash(original);
    const std::size_t copy = cluster.clone(original);
    cluster.start(original);
    cluster.run_for(3s);
    cluster.partition_for(copy, 12s);
    bool cut = false;
    cluster.watch([&](std::size_t node, const replication::Output& output) {
      const auto* const notice = std::get_if<replication::Notice>(&output);
      if (node == copy && notice && notice->kind == replication::Notice::Kind::fork &&
          !std::exchange(cut, true))
        cluster.partition_for(copy, 3s);
    });
    for (int second = 0; second < 30; ++second) {
      write(original);
      write(copy);
      cluster.run_for(1s);
    }
    cluster.run_for(3min);
    EXPECT_TRUE(cut);
    std::uint64_t stored = 0;
    for (const LogId& log : cluster.gateway().store()->logs()) {
      const auto segments = cluster.gateway().store()->oldest(log, ~0ULL);
      for (const OldSegment& segment : *segments) stored += segment.readings;
    }
    EXPECT_EQ(stored, static_cast<std::uint64_t>(written));
  });
}

}  // namespace
}  // namespace dunlin::simulation
