// A new board continues a broken one. Uses real programs and mosquitto.
//
// check: medium -- Replace.ANewBoard*
#include <gmock/gmock.h>

#include "common/base/time/wall_clock.h"
#include "tests/system/integration/desk.h"
#include "tests/system/integration/receivers.h"

namespace dunlin {
namespace {

using test::Desk;
using test::eventually;
using test::Member;
using testing::HasSubstr;

// Stores a reading in the first hour of the day before yesterday, and waits for the gateway.
bool stores_old_reading(const Member& agent, const Member& gateway, int value) {
  const UtcMicros time = (utc_now() / kUtcDay - 2) * kUtcDay + value;
  const std::string number = std::to_string(value);
  return agent.say("air t=" + number + "i " + std::to_string(time) + "\n") &&
         test::after_replication([&] {
           return gateway.sql_integer("SELECT count(*) FROM stream_air WHERE t = " + number) == 1;
         });
}

TEST(Replace, ANewBoardContinuesSeriesSettingsAndRules) {
  DUNLIN_FLEET(fleet);
  const test::Webhook webhook;
  const Desk desk(fleet);
  Member& gateway = desk.gateway;
  gateway.configure([&](Member::Options& options) { options.more = webhook.channel("ops"); });
  Member &old = fleet.add_agent("pond"), &spare = fleet.add_agent("spare");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(stores_old_reading(old, gateway, 1) && stores_old_reading(spare, gateway, 2));
  // The spare gets its setting first. A gateway waits a minute before it sends older settings.
  ASSERT_TRUE(desk.does({"setting", "set", "spare", "log.format=json"}));
  ASSERT_TRUE(desk.does({"setting", "set", "pond", "log.level=debug"}));
  ASSERT_TRUE(desk.does({"sql",
                         "INSERT INTO fleet_rules(name, condition, scope, notify) VALUES"
                         "('silent', 'air missing for 1s', 'device:" +
                             old.node() + "', 'ops')"}));
  old.kill();
  ASSERT_TRUE(eventually([&] { return webhook.heard() == "silent firing on pond; "; }));
  ASSERT_TRUE(eventually([&] { return gateway.get_json("/v1/status")["attention"] == 1; }));
  const std::string series = "/v1/series?stream=air&bucket=1h&format=csv&values=count,mean";
  EXPECT_THAT(gateway.get(series).body, HasSubstr("spare"));

  EXPECT_THAT(gateway.dunlin({"device", "replace", "spare", "pond"}).text,
              HasSubstr("name the broken board first"));
  EXPECT_THAT(spare.dunlin({"device", "replace", "pond", "spare"}).text,
              HasSubstr("not a gateway"));
  EXPECT_THAT(gateway.dunlin({"device", "replace", "pond", "spare"}).text,
              HasSubstr("dunlin device revoke " + old.node()));
  const std::string device = spare.node() + ",pond,";
  EXPECT_THAT(gateway.get(series).body, HasSubstr(device + "t,2,1.5"));
  EXPECT_TRUE(desk.sees({"sql", "SELECT node, device, count(*) FROM stream_air GROUP BY 1, 2"},
                        device + "2"));
  EXPECT_TRUE(desk.sees({"sql", "SELECT node, device, count(*), value FROM latest('air')"},
                        device + "1,2"));
  EXPECT_THAT(gateway.dunlin({"reading", "export", "air", "--device", "pond"}).text,
              testing::ContainsRegex("pond,1.*pond,2"));
  EXPECT_TRUE(
      desk.sees({"setting", "diff", "pond"}, "pond,log.level,debug,debug,device:pond,applied"));
  EXPECT_THAT(gateway.dunlin({"setting", "diff", "pond"}).text,
              testing::Not(HasSubstr("device:spare")));
  // The rule now watches the new board, and no longer the broken one.
  ASSERT_TRUE(eventually([&] { return webhook.alerts().size() == 3; })) << webhook.heard();
  std::map<std::string, std::string> states;
  for (const nlohmann::json& alert : webhook.alerts()) states[alert["node"]] = alert["state"];
  EXPECT_EQ(states[old.node()], "withdrawn");
  EXPECT_EQ(states[spare.node()], "firing");
  ASSERT_TRUE(desk.does({"rule", "remove", "silent"}));
  ASSERT_TRUE(eventually([&] { return webhook.alerts().size() == 4; })) << webhook.heard();
  EXPECT_THAT(webhook.heard(), testing::EndsWith("silent withdrawn on pond; "));
  EXPECT_TRUE(eventually([&] {
    return gateway.dunlin({"status"}).text.starts_with("1 device reports; nothing needs attention");
  }));

  EXPECT_THAT(gateway.dunlin({"device", "replace", old.node(), "pond"}).text,
              HasSubstr("replaced already"));
  ASSERT_TRUE(desk.does({"device", "replace", "pond", "--undo"}));
  EXPECT_THAT(gateway.get(series).body, HasSubstr(spare.node() + ",spare,t,1,2"));
  EXPECT_EQ(gateway.get_json("/v1/status")["devices"], 2);
}

TEST(Replace, ABoardThatStillRunsLosesItsRules) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member &old = fleet.add_agent("pond"), &spare = fleet.add_agent("spare");
  DUNLIN_ASSERT_OK(fleet.start());
  const auto reports = [](const Member& board, const std::string& state) {
    return eventually([&] {
      return board.sql_integer("SELECT count(*) FROM 'stream_@reports' WHERE state = '" + state +
                               "'") > 0;
    });
  };
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "air.t > 5"}));
  ASSERT_TRUE(reports(old, "waiting") && reports(spare, "waiting"));
  ASSERT_TRUE(desk.does({"device", "replace", "pond", "spare"}));
  EXPECT_TRUE(reports(old, "removed"));
}

TEST(Replace, TheLastValueOfABrokenBoardRaisesNoAlert) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member &old = fleet.add_agent("pond"), &spare = fleet.add_agent("spare");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(stores_old_reading(spare, desk.gateway, 1));
  ASSERT_TRUE(stores_old_reading(old, desk.gateway, 9));
  ASSERT_TRUE(desk.does({"device", "replace", "pond", "spare"}));
  // The gateway evaluates a rule with a limit, and begins with the stored values.
  ASSERT_TRUE(desk.does({"sql",
                         "CREATE TABLE limits(device TEXT PRIMARY KEY, highest REAL);"
                         "INSERT INTO limits VALUES('pond', 5)"}));
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "air.t > limit(limits.highest)"}));
  EXPECT_TRUE(desk.sees({"rule", "list"}, ",ok,1,"));
}

TEST(Replace, TellsBoardsWithOneNameApartAndFollowsChains) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  Member& board = fleet.add_agent("pond");
  for (int number = 1; number <= 3; ++number) {
    board.configure([&](Member::Options& options) {
      options.data_dir = fleet.folder().file("board" + std::to_string(number));
    });
    DUNLIN_ASSERT_OK(fleet.start());
    ASSERT_TRUE(stores_old_reading(board, desk.gateway, number));
    if (number > 1) {
      ASSERT_TRUE(desk.does({"device", "replace", "pond", "pond"}));
    }
    ASSERT_EQ(board.stop(), 0);
  }
  EXPECT_TRUE(desk.sees({"sql", "SELECT node, device, count(*) FROM stream_air GROUP BY 1, 2"},
                        board.node() + ",pond,3"));
}

}  // namespace
}  // namespace dunlin
