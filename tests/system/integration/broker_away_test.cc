// Tests a broker outage too long for any in-memory buffer. The agent's log must retain the
// readings.
//
// check: medium -- BrokerAway.ABacklogLarger*
#include <gtest/gtest.h>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

using test::Fleet;
using test::Member;

constexpr std::int64_t kReadings = 1'000'000;
constexpr std::uint64_t kAgentBytesMax = 8'000'000;

std::string model(std::int64_t readings) {
  return "[[input]]\ntype = \"model\"\nstream = \"greenhouse_model\"\nseed = 7\nspeed = 0\n"
         "readings = " +
         std::to_string(readings) + "\n";
}

TEST(BrokerAway, ABacklogLargerThanAnyBufferArrivesNewestFirst) {
  DUNLIN_FLEET(fleet);
  Member& gateway = fleet.add_gateway();
  Member& agent = fleet.add_agent("a", {.more = model(kReadings)});
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(test::eventually([&] { return gateway.get("/readyz").status == 200; }));
  fleet.broker().stop();
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(test::eventually([&] { return agent.events("input_ended").size() == 1; },
                               std::chrono::seconds(60)));
  // The agent's reports are readings too, but have another track.
  const std::string own =
      " FROM segments s JOIN logs l ON l.id = s.log WHERE l.track = 1 AND l.node = x'" +
      agent.node() + "'";
  const auto stored = [&] { return agent.sql_integer("SELECT ifnull(sum(readings), 0)" + own); };
  ASSERT_TRUE(test::eventually([&] { return stored() == kReadings; })) << stored();
  const std::int64_t head = agent.sql_integer("SELECT ifnull(max(last), 0)" + own);
  EXPECT_GE(head, kReadings / 1000);
  // These readings exceed what the transport, its socket and the agent's queues can hold.
  EXPECT_GT(agent.sql_integer("SELECT sum(length(body)) FROM segments"), 2'000'000);
  EXPECT_LT(agent.peak_anonymous(), kAgentBytesMax);

  DUNLIN_ASSERT_OK(fleet.broker().restart());
  // The gateway gets the newest readings first. The order is not strict, because a reading may have
  // to wait for the definition of its stream.
  const std::string middle = std::to_string(head / 2);
  const std::string held =
      "SELECT ifnull(max(last), 0), min(first), sum((last - first + 1) * (first > " + middle +
      ")), sum((last - first + 1) * (first <= " + middle + ")) FROM log_spans s" +
      " JOIN logs l ON l.id = s.log WHERE l.track = 1 AND l.node = x'" + agent.node() + "'";
  ASSERT_TRUE(test::eventually(
      [&] {
        const auto row = gateway.sql(held).rows.at(0);
        if (std::get<std::int64_t>(row[0]) == 0) return false;
        EXPECT_EQ(std::get<std::int64_t>(row[0]), head);
        const auto newer = std::get<std::int64_t>(row[2]), older = std::get<std::int64_t>(row[3]);
        EXPECT_GE(newer, std::min(older, head / 4));
        return std::get<std::int64_t>(row[1]) == 1;
      },
      std::chrono::seconds(60)));
  ASSERT_TRUE(test::eventually([&] { return fleet.behind().empty(); }, std::chrono::seconds(60)))
      << fleet.behind();
  // Sums of whole numbers do not depend on the order of the rows.
  const std::string digest =
      "SELECT count(*), min(time), max(time), sum(time % 1000000007 * (seq * 1000 + row) % "
      "1000000007),"
      " total(round(temperature * 1000)), total(round(humidity * 1000)),"
      " total(round(light * 1000)), total(round(battery * 1000)) FROM stream_greenhouse_model";
  EXPECT_EQ(agent.sql(digest).rows.size(), 1u);
  EXPECT_EQ(gateway.sql(digest).rows, agent.sql(digest).rows);
  EXPECT_EQ(gateway.readings(), kReadings);
  EXPECT_LT(agent.peak_anonymous(), kAgentBytesMax);
}

// The broker restarts while readings are appended. The nodes must recover without a restart.
TEST(BrokerAway, RepeatedOutagesLoseNoReadings) {
  DUNLIN_FLEET(fleet);
  Member& gateway = fleet.add_gateway();
  Member& a = fleet.add_agent("a");
  Member& b = fleet.add_agent("b", {.broker_keys = "protocol = 4\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  std::int64_t said = 0;
  const auto say = [&] {
    std::string lines;
    for (int i = 0; i < 500; ++i) lines += "numbers n=" + std::to_string(++said) + "i\n";
    ASSERT_TRUE(a.say(lines) && b.say(lines));
  };
  for (int round = 0; round < 3; ++round) {
    say();
    round == 1 ? fleet.broker().stop() : fleet.broker().kill();
    say();
    ASSERT_TRUE(test::eventually([&] { return gateway.get("/readyz").status == 503; }));
    DUNLIN_ASSERT_OK(fleet.broker().restart());
    say();
    ASSERT_TRUE(test::eventually([&] { return a.readings() == said && b.readings() == said; }));
    ASSERT_EQ(fleet.converge(), "");
  }
  EXPECT_EQ(gateway.readings(), 2 * said);
}

}  // namespace
}  // namespace dunlin
