// Rules about many sensors: conditions, stored values, groups, silences and corrections.
//
// check: medium -- AlertsOfOneGateway.Corr*
#include <gmock/gmock.h>

#include <fstream>

#include "common/base/time/wall_clock.h"
#include "tests/support/lone_gateway.h"
#include "tests/system/integration/desk.h"
#include "tests/system/integration/receivers.h"

namespace dunlin {
namespace {

class AlertsOfOneGateway : public testing::Test {
 protected:
  void start(const std::string& channels) {
    gateway_.configure([&](test::Member::Options& options) { options.more += channels; });
    DUNLIN_ASSERT_OK(gateway_.start());
  }
  // Writes a line of line protocol from `ago` seconds ago, and waits until queries see it.
  void write(const std::string& line, int ago = 0) {
    const std::int64_t before = gateway_.readings();
    const UtcMicros time = utc_now() - ago * std::int64_t{1'000'000};
    ASSERT_TRUE(gateway_.say(line + " " + std::to_string(time) + "\n"));
    ASSERT_TRUE(test::eventually([&] { return gateway_.readings() > before; }));
  }
  void run(const std::vector<std::string>& words) {
    const auto printed = gateway_.dunlin(words);
    ASSERT_EQ(printed.code, 0) << printed.text;
  }
  testing::AssertionResult prints(const std::vector<std::string>& words, const std::string& part) {
    std::string text;
    if (test::eventually(
            [&] { return (text = gateway_.dunlin(words).text).find(part) != text.npos; }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << "no " << part << " in\n" << text << gateway_.log();
  }
  // Waits for the next messages.
  testing::AssertionResult hears(const std::string& more) {
    heard_ += more;
    if (test::eventually([&] { return webhook_.heard() == heard_; }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << webhook_.heard() << "\n"
                                       << gateway_.dunlin({"rule", "list"}).text << gateway_.log();
  }

  const test::TempDir folder_;
  const test::Webhook webhook_;
  test::Member gateway_{folder_, test::lone_gateway(folder_)};
  std::string heard_;
};

TEST_F(AlertsOfOneGateway, ANewRuleTestsStoredValuesOfAllStreamsAndOutlivesARestart) {
  start(webhook_.channel("ops", "500ms"));
  write("door,id=1 battery=15", 7200);
  write("door,id=1 battery=50", 5400);
  write("door,id=1 battery=19", 3600);
  write("door,id=1 battery=22", 1800);
  write("door,id=2 battery=22", 1800);
  write("smoke battery=5", 900);
  const std::string low = "*.battery < 20 for 1m until > 30";
  EXPECT_THAT(gateway_.dunlin({"rule", "test", low, "-o", "csv"}).text,
              testing::ContainsRegex(",door: 1,ended,15,17[34].*"
                                     ",door: 1,firing,19,.*,smoke,firing,5,"));
  EXPECT_THAT(gateway_.dunlin({"rule", "test", "*.batery < 20"}).text,
              testing::HasSubstr("matches no"));
  run({"rule", "add", "low", low, "--notify", "ops"});
  ASSERT_TRUE(hears("low firing on 2 sensors; "));

  ASSERT_EQ(gateway_.stop(), 0);
  DUNLIN_ASSERT_OK(gateway_.start());
  EXPECT_TRUE(prints({"rule", "list"}, "door: 1, smoke"));
  write("door,id=1 battery=100");
  ASSERT_TRUE(hears("low ok on home/1; "));
  EXPECT_EQ(webhook_.alerts().back()["stream"], "door");

  run({"rule", "add", "typo", "door.batery < 20"});
  EXPECT_TRUE(prints({"status"}, "matches no series"));
  run({"rule", "add", "half", "door.battery < 20 and door.opne == true"});
  EXPECT_TRUE(prints({"rule", "list"}, "half: no device has sent door.opne"));
}

TEST_F(AlertsOfOneGateway, ACrashLosesNeitherAnOwedMessageNorAnOldValue) {
  test::Webhook failing;
  failing.status = 503;
  start(failing.channel("ops"));
  write("freezer on=true", 100 * 86'400);
  write("freezer t=-20", -86'400);
  run({"rule", "add", "warm", "freezer.t > -15 and freezer.on == true", "--notify", "ops"});
  write("freezer t=4");
  ASSERT_TRUE(prints({"rule", "list"}, "the server answered 503"));
  write("freezer t=-20");
  gateway_.kill();
  DUNLIN_ASSERT_OK(gateway_.start());
  ASSERT_TRUE(prints({"rule", "list", "-o", "csv"}, ",ok,1,"));
  gateway_.kill();
  failing.status = 200;
  DUNLIN_ASSERT_OK(gateway_.start());
  ASSERT_TRUE(test::eventually([&] { return failing.heard() == "warm ok on home; "; }));
  write("freezer t=5");
  EXPECT_TRUE(test::eventually([&] { return failing.heard().ends_with("warm firing on home; "); }));
  EXPECT_THAT(gateway_.dunlin({"rule", "test", "warm"}).text,
              testing::ContainsRegex("ended +t=4, on=1.*firing +t=5, on=1"));
}

TEST_F(AlertsOfOneGateway, ReadingsFromBeforeARuleCount) {
  test::Webhook failing;
  failing.status = 503;
  start(failing.channel("ops"));
  write("cellar t=11", 90 * 86'400);
  write("cellar t=7", 60 * 86'400);
  for (const char* condition : {"cellar.t > 10 until < 5", "cellar missing for 1h"})
    EXPECT_THAT(gateway_.dunlin({"rule", "test", condition}).text, testing::HasSubstr("firing"));
  write("freezer t=4", 900);
  run({"rule", "add", "warm", "freezer.t > -15", "--notify", "ops"});
  ASSERT_TRUE(prints({"rule", "list"}, "the server answered 503"));
  write("freezer t=-20", 600);
  ASSERT_TRUE(prints({"rule", "list", "-o", "csv"}, ",ok,1,"));
  failing.status = 200;
  EXPECT_TRUE(test::eventually([&] { return failing.heard().ends_with("warm ok on home; "); }));
}

TEST_F(AlertsOfOneGateway, AnImportedHistoryIsNeverMissing) {
  start(webhook_.channel("ops"));
  const auto import = [&](const std::string& stream, const std::string& room, int ago) {
    std::ofstream(folder_.file("old.csv"))
        << "time,room,t\n"
        << utc_text(utc_now() - ago * std::int64_t{1'000'000}) << "," << room << ",1\n";
    run({"reading", "import", folder_.file("old.csv"), "--stream", stream, "--tag", "room",
         "--yes"});
  };
  import("air", "attic", 86'400);
  import("soil", "garden", 100 * 86'400);
  write("air,room=hall t=9", 2 * 86'400);
  run({"rule", "add", "air", "air missing for 1s", "--notify", "ops"});
  run({"rule", "add", "soil", "soil missing for 1s", "--notify", "ops"});
  run({"rule", "add", "wind", "wind missing for 1s", "--notify", "ops"});
  ASSERT_TRUE(hears("air firing on home/hall; "));
  import("air", "cellar", 60);
  import("wind", "roof", 60);
  ASSERT_TRUE(prints({"rule", "list"}, "wind"));
  write("air,room=porch t=9");
  ASSERT_TRUE(hears("air firing on home/porch; "));
}

TEST_F(AlertsOfOneGateway, LimitsComeFromATable) {
  start(webhook_.channel("ops"));
  run({"sql", "CREATE TABLE rooms(room TEXT PRIMARY KEY, high REAL)"});
  run({"sql", "INSERT INTO rooms VALUES('hall', 25), ('sauna', 95)"});
  for (const char* room : {"hall", "sauna", "attic"})
    write(std::string("air,room=") + room + " t=30");
  const std::string warm = "air.t > limit(rooms.high) for 1s";
  EXPECT_THAT(gateway_.dunlin({"rule", "add", "warm", warm, "--switch", "fan"}).text,
              testing::HasSubstr("cannot switch"));
  run({"rule", "add", "warm", warm, "--notify", "ops"});
  ASSERT_TRUE(hears("warm firing on home/hall; "));
  EXPECT_TRUE(prints({"rule", "list"}, "no limit for attic"));
  run({"sql", "UPDATE rooms SET high = 35 WHERE room = 'hall'"});
  ASSERT_TRUE(hears("warm ok on home/hall; "));
  run({"sql", "UPDATE rooms SET high = 20 WHERE room = 'hall'"});
  ASSERT_TRUE(hears("warm firing on home/hall; "));
}

TEST_F(AlertsOfOneGateway, ASilenceNamesATagThatNoSeriesHas) {
  start("");
  write("air,room=south t=9");
  run({"rule", "add", "warm", "air.t > 5"});
  const auto silence = [&](const char* tag) {
    return gateway_.dunlin({"rule", "silence", "warm", "--for", "1h", "--tag", tag}).text;
  };
  EXPECT_THAT(silence("room=suoth"), testing::HasSubstr("No series has had the tag room=suoth"));
  EXPECT_THAT(silence("room=south"), testing::Not(testing::HasSubstr("No series")));
}

TEST_F(AlertsOfOneGateway, AlertsRepeatUntilAcknowledgedAndWaitForTheEndOfASilence) {
  const test::Webhook reminded;
  start(webhook_.channel("ops") + reminded.channel("reminded") + "repeat = '1s'\n");
  run({"rule", "add", "warm", "air.t > 5", "--notify", "ops,reminded"});
  run({"rule", "silence", "warm", "--for", "1h", "--tag", "room=attic", "--reason", "painting"});
  EXPECT_THAT(gateway_.dunlin({"rule", "list"}).text,
              testing::ContainsRegex("warm: silenced for room=attic until .* by .*@.*: painting"));
  write("air,room=attic t=9");
  EXPECT_TRUE(prints({"status"}, "It is silenced."));
  write("air,room=hall t=9");
  write("air,room=shed t=9");
  ASSERT_TRUE(hears("warm firing on home/hall; warm firing on home/shed; "));
  EXPECT_TRUE(prints({"rule", "ack", "warm", "--tag", "room=hal"}, "No such alert"));
  EXPECT_TRUE(
      prints({"rule", "ack", "warm", "--device", "home", "--tag", "room=hall"}, "Acknowledged."));
  EXPECT_TRUE(prints({"rule", "list"}, "attic [silenced], hall [acknowledged]"));
  const auto repeats_of = [&](const char* room) {
    return std::ranges::count_if(reminded.alerts(), [&](const nlohmann::json& alert) {
      return alert.at("repeat") == true && alert.at("tags").at("room") == room;
    });
  };
  const auto shed_repeats = [&](int times) {
    const auto wanted = repeats_of("shed") + times;
    return test::eventually([&] { return repeats_of("shed") >= wanted; });
  };
  ASSERT_TRUE(shed_repeats(1));
  const auto of_hall = repeats_of("hall");
  ASSERT_TRUE(shed_repeats(2));
  EXPECT_EQ(repeats_of("hall"), of_hall);
  run({"rule", "silence", "*", "--for", "1h"});
  EXPECT_TRUE(prints({"rule", "unsilence", "warm"}, "warm: silenced until"));
  run({"rule", "silence", "warm", "--for", "1h"});
  run({"rule", "unsilence", "*"});
  EXPECT_TRUE(hears("warm firing on home/attic; "));
}

TEST_F(AlertsOfOneGateway, CorrectionsWithdrawAlerts) {
  const test::Webhook silence;
  start(webhook_.channel("ops") + silence.channel("silence"));
  write("air,room=hall t=1", 20);
  write("air,room=hall t=655", 10);
  write("air,room=shed t=9", 10);
  write("pump on=true", 10);
  run({"rule", "add", "warm", "air.t > 5", "--notify", "ops"});
  run({"rule", "add", "gone", "pump missing for 1s", "--notify", "silence"});
  ASSERT_TRUE(hears("warm firing on home/hall; warm firing on home/shed; "));
  ASSERT_TRUE(test::eventually([&] { return silence.heard() == "gone firing on home; "; }));
  run({"sql", "DELETE FROM air WHERE t > 100"});
  run({"sql", "DROP TABLE pump"});
  ASSERT_TRUE(hears("warm withdrawn on home/hall; "));
  EXPECT_TRUE(test::eventually([&] { return silence.heard().ends_with("withdrawn on home; "); }));
  EXPECT_TRUE(prints({"rule", "list"}, "gone: the rule matches no series"));
  run({"sql", "UPDATE air SET room = 'barn' WHERE room = 'shed'"});
  EXPECT_TRUE(hears("warm withdrawn on home/shed; warm firing on home/barn; "));
}

TEST_F(AlertsOfOneGateway, AnUndoInAnotherStreamKeepsTheBeginningOfAnAlert) {
  start(webhook_.channel("ops"));
  write("door battery=5", 600);
  write("smoke battery=5", 600);
  run({"rule", "add", "low", "*.battery < 20", "--notify", "ops"});
  ASSERT_TRUE(hears("low firing on home; low firing on home; "));
  write("door battery=5");
  const auto newest = [&] { return gateway_.get_json("/v1/alerts").at("rows").at(0).at(6); };
  const nlohmann::json began = newest();
  const std::string said = gateway_.dunlin({"reading", "delete", "smoke", "--yes"}).text;
  ASSERT_TRUE(hears("low withdrawn on home; "));
  const std::string rest = said.substr(said.find("correction undo ") + 16);
  run({"correction", "undo", rest.substr(0, rest.find_first_not_of("0123456789abcdef"))});
  ASSERT_TRUE(hears("low firing on home; "));
  EXPECT_EQ(newest(), began);
}

TEST_F(AlertsOfOneGateway, AnOwedMessageOutlastsACorrectionAndARestart) {
  test::Webhook broken;
  broken.status = 503;
  start(webhook_.channel("ops") + broken.channel("broken"));
  write("air,room=hall t=9", 30);
  run({"rule", "add", "warm", "air.t > 5", "--notify", "ops,broken"});
  ASSERT_TRUE(hears("warm firing on home/hall; "));
  write("air,room=hall t=1");
  ASSERT_TRUE(hears("warm ok on home/hall; "));
  write("air,room=shed t=655", 10);
  ASSERT_TRUE(hears("warm firing on home/shed; "));
  run({"sql", "DELETE FROM air WHERE t > 100"});
  ASSERT_TRUE(hears("warm withdrawn on home/shed; "));
  gateway_.stop();
  broken.status = 200;
  DUNLIN_ASSERT_OK(gateway_.start());
  EXPECT_TRUE(test::eventually([&] { return broken.heard() == "warm ok on home/hall; "; }))
      << broken.heard();
  EXPECT_TRUE(hears(""));
}

TEST(Alerts, GatewaysOverruleADeviceThatKnowsNoCorrections) {
  DUNLIN_OPEN_FLEET(fleet);
  const test::Desk desk(fleet);
  test::Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(agent.say("air t=1\nair t=655\n"));
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "air.t > 5"}));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond,"));
  ASSERT_TRUE(desk.does({"sql", "DELETE FROM air WHERE t > 100"}));
  ASSERT_TRUE(desk.sees({"rule", "list"}, ",ok,1,"));
  ASSERT_TRUE(agent.say("air t=9\n"));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond,"));

  ASSERT_TRUE(desk.does({"sql", "ALTER TABLE air RENAME TO climate"}));
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "climate.t > 10", "--switch", "fan"}));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "devices do not know it, so it cannot switch"));
  ASSERT_TRUE(agent.say("air t=11\n"));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond,"));
}

TEST(Alerts, ARuleOfADeviceFollowsRenames) {
  DUNLIN_OPEN_FLEET(fleet);
  const test::Desk desk(fleet);
  test::Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(agent.say("air,room=hall t=1\nair,room=shed t=1\nsoil t=1\n"));
  ASSERT_TRUE(desk.sees({"sql", "SELECT 'n=' || count(*) FROM air, soil"}, "n=2"));
  ASSERT_TRUE(desk.does({"rule", "add", "rooms", "air.t{room=hall} > 5"}));
  ASSERT_TRUE(desk.does({"rule", "add", "all", "*.t > 50"}));
  ASSERT_TRUE(desk.does({"stream", "rename", "air", "--tag", "room=hall", "lobby", "--yes"}));
  ASSERT_TRUE(desk.does({"stream", "rename", "soil", "--field", "t", "warmth", "--yes"}));
  ASSERT_TRUE(desk.does({"stream", "rename", "air", "climate", "--yes"}));
  ASSERT_TRUE(agent.say("air,room=hall t=9\nair,room=shed t=9\nsoil t=60\n"));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond (lobby),"));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond (soil),"));
}

TEST(Alerts, ADeviceTestsItsStoredValuesAndCombinesFields) {
  DUNLIN_OPEN_FLEET(fleet);
  const test::Desk desk(fleet);
  test::Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(agent.say("air,room=hall t=35\nair,room=hall h=90\nair,room=shed t=35,h=10\n"));
  ASSERT_TRUE(desk.does({"rule", "add", "muggy", "*.t > 30 and *.h > 80 until *.t < 25"}));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond (air: hall),"));
  EXPECT_THAT(agent.dunlin({"status"}).text, testing::HasSubstr("t=35, h=90"));
  ASSERT_EQ(agent.stop(), 0);
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(agent.say("air,room=hall t=28\nair,room=shed h=95\n"));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "pond (air: hall), pond (air: shed)"));
  ASSERT_TRUE(agent.say("air,room=hall t=20\n"));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond (air: shed),"));

  agent.kill();
  EXPECT_TRUE(desk.sees({"rule", "test", "muggy"}, "Note: ")) << "readings of pond may be late";
}

}  // namespace
}  // namespace dunlin
