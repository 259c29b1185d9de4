// Agents in one cell replicate each other's logs without a gateway. Uses real programs and a
// mosquitto with ACLs.
#include <gtest/gtest.h>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

using test::eventually;
using test::Member;

// Waits until a mirror has heard from all other agents. It gets a reading from before that time
// only when the mirrors compare their logs, which may take 45 s.
void await_peers(test::Fleet& fleet, const Member& mirror) {
  EXPECT_TRUE(eventually([&] {
    return mirror.events("peer_up").size() + 1 >= fleet.agents().size();
  })) << mirror.log();
}

// Gives each agent this many readings, and returns their total.
std::int64_t say(test::Fleet& fleet, int readings) {
  for (const auto& agent : fleet.agents()) {
    std::string lines;
    for (int n = 1; n <= readings; ++n) lines += "numbers n=" + std::to_string(n) + "i\n";
    EXPECT_TRUE(agent->say(lines)) << agent->log();
  }
  return readings * std::ssize(fleet.agents());
}

TEST(Mirrors, HandOverEverythingWhenAGatewayComes) {
  DUNLIN_FLEET(fleet);
  for (const char* name : {"pump", "pond", "gone"}) fleet.add_agent(name, {.mirror = true});
  Member& other = fleet.add_agent("other");
  DUNLIN_ASSERT_OK(fleet.start());
  for (const auto& agent : fleet.agents()) {
    if (agent.get() != &other) await_peers(fleet, *agent);
  }
  const std::int64_t all = say(fleet, 50);
  for (const auto& agent : fleet.agents()) {
    if (agent.get() == &other) continue;
    EXPECT_TRUE(eventually([&] { return agent->readings() == all; }))
        << agent->name() << " has " << agent->readings() << "\n"
        << agent->log() << other.log();
  }
  EXPECT_EQ(other.readings(), 50) << "who is no mirror hears nothing of the others";
  // One agent goes offline permanently without ever having reached a gateway.
  Member& gone = *fleet.agents()[2];
  const auto its = gone.samples(gone.node());
  gone.kill();
  Member& gateway = fleet.add_gateway();
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(eventually([&] { return gateway.samples(gone.node()) == its; })) << gateway.log();
  EXPECT_TRUE(eventually([&] { return gateway.readings() == all; })) << gateway.readings();
  for (const auto& agent : fleet.agents()) EXPECT_EQ(test::Fleet::difference(*agent, gateway), "");
}

// A restarted agent sends no entries until a peer confirms that its database is not an old backup.
// Here that peer is a mirror, an agent that stores copies of its neighbours' logs.
TEST(Mirrors, MirrorConfirmsARestartedAgent) {
  DUNLIN_FLEET(fleet);
  Member& pump = fleet.add_agent("pump", {.mirror = true});
  Member& pond = fleet.add_agent("pond", {.mirror = true});
  DUNLIN_ASSERT_OK(fleet.start());
  for (const Member* agent : {&pump, &pond}) await_peers(fleet, *agent);
  std::int64_t all = say(fleet, 5);
  EXPECT_TRUE(eventually([&] { return pond.readings() == all; }));
  pump.kill();
  DUNLIN_ASSERT_OK(pump.start());
  all += say(fleet, 5);
  for (const Member* agent : {&pump, &pond})
    EXPECT_TRUE(eventually([&] { return agent->readings() == all; })) << agent->log();
}

}  // namespace
}  // namespace dunlin
