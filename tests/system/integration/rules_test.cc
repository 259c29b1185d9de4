// Rules fire, switch and tell. Uses real programs, mosquitto, and servers for HTTP and SMTP.
//
// check: medium -- Rules.A* Rules.GatewaysEvaluate*
#include <gmock/gmock.h>

#include <filesystem>

#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "tests/support/faketime.h"
#include "tests/system/integration/desk.h"
#include "tests/system/integration/receivers.h"

namespace dunlin {
namespace {

using test::Desk;
using test::eventually;
using test::Member;
using test::Webhook;
using testing::HasSubstr;

#define DUNLIN_HEARS(webhook, wanted)                                                 \
  ASSERT_TRUE(test::after_replication([&] { return (webhook).heard() == (wanted); })) \
      << (webhook).heard() << "\n"                                                    \
      << fleet.gateway().log()

std::string file_text(const std::string& path) {
  const Result<std::string> text = read_small_file(path);
  return text.ok() ? *text : "";
}

void add_sections(Member& member, const std::string& sections) {
  member.configure([&](Member::Options& options) { options.more += sections; });
}

std::string mail_channel(const std::string& name, const test::MailServer& server) {
  return "[[channel]]\nname = '" + name +
         "'\ntype = 'mail'\ngroup_wait = '0s'\ntimeout = '5min'\nurl = '" + server.url +
         "'\nfrom = 'dunlin@example.org'\nto = ['ada@example.org', 'bo@example.org']\n";
}

// Returns a reading of a freezer, in line protocol, from `ago` seconds ago.
std::string freezer_line(int temperature, int ago = 0) {
  return "freezer temperature=" + std::to_string(temperature) + " " +
         std::to_string(utc_now() - ago * std::int64_t{1'000'000}) + "\n";
}

bool has_reported(const Member& agent, const std::string& state, int times = 1) {
  return eventually([&] {
    return agent.sql_integer(
               "SELECT count(*) FROM 'stream_@reports' WHERE kind = 'rule' AND state = '" + state +
               "'") >= times;
  });
}

TEST(Rules, NotifyByWebhookMailAndMqttDespiteASlowChannel) {
  DUNLIN_FLEET(fleet);
  DUNLIN_START_MOSQUITTO(other_broker);
  const Webhook webhook;
  const test::MailServer mail, mute(false);
  const Desk desk(fleet);
  add_sections(desk.gateway,
               mail_channel("hanging", mute) + mail_channel("mail", mail) + webhook.channel("ops") +
                   "token_file = '" + fleet.folder().write("token", "open-sesame\n") +
                   "'\n[[channel]]\nname = 'bus'\ntype = 'mqtt'\nurl = '" + other_broker->url() +
                   "'\ntopic = 'plant/alerts'\ngroup_wait = '0s'\n");
  const std::string published = fleet.folder().file("published");
  const auto subscriber = test::ChildProcess::start(
      {.program = "mosquitto_sub",
       .args = {"-h", "127.0.0.1", "-p", std::to_string(other_broker->port()), "-t", "plant/#"},
       .output_file = published});
  Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15 for 1s", "--notify",
                         "hanging,ops,mail,bus"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));

  ASSERT_TRUE(agent.say(freezer_line(-9)));
  DUNLIN_HEARS(webhook, "warm firing on pond; ");
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,pond,"));
  const nlohmann::json firing = webhook.alerts()[0];
  EXPECT_EQ(firing["value"], "-9");
  EXPECT_EQ(firing["authorization"], "Bearer open-sesame");
  EXPECT_TRUE(firing["began"].is_string());
  EXPECT_TRUE(eventually(
      [&] { return file_text(published).find(firing.value("id", "?")) != std::string::npos; }));
  ASSERT_TRUE(eventually([&] { return mail.dialogue().find("QUIT") != std::string::npos; }));
  for (const char* part : {"MAIL FROM:<dunlin@example.org>", "RCPT TO:<bo@example.org>",
                           "\r\nSubject: FIRING warm on pond\r\n", "FIRING warm: pond"})
    EXPECT_THAT(mail.dialogue(), HasSubstr(part));

  ASSERT_EQ(agent.dunlin({"reading", "append", "freezer", "temperature=-18.5"}).code, 0);
  DUNLIN_HEARS(webhook, "warm firing on pond; warm ok on pond; ");
  EXPECT_EQ(webhook.alerts()[1]["episode"], firing["episode"]);
  EXPECT_EQ(webhook.alerts()[1]["value"], "-18.5");
  EXPECT_EQ(desk.gateway.stop(), 0) << desk.gateway.log();
  EXPECT_THAT(desk.gateway.log(), testing::Not(testing::ContainsRegex("secret-path|open-sesame")));
}

TEST(Rules, WatchEachFreezerOnItsOwn) {
  DUNLIN_FLEET(fleet);
  const Webhook webhook, silence;
  const Desk desk(fleet);
  add_sections(desk.gateway, webhook.channel("ops") + silence.channel("silence"));
  Member& agent = fleet.add_agent("shop");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.t > -15 for 1s", "--notify", "ops"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));
  ASSERT_TRUE(agent.say("freezer,unit=left t=-5\nfreezer,unit=right t=-20\n"));
  DUNLIN_HEARS(webhook, "warm firing on shop/left; ");
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,shop (left),"));
  EXPECT_THAT(desk.gateway.dunlin({"status"}).text, HasSubstr("shop (left)"));

  // The left freezer has sent nothing since the gateway started, and since the rule exists.
  ASSERT_EQ(desk.gateway.stop(), 0);
  ASSERT_EQ(agent.stop(), 0);
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does(
      {"rule", "add", "silent", "freezer{unit!=right} missing for 1s", "--notify", "silence"}));
  DUNLIN_HEARS(silence, "silent firing on shop/left; ");
  ASSERT_TRUE(desk.does({"rule", "remove", "silent"}));

  ASSERT_TRUE(agent.say("freezer,unit=right t=-1\n"));
  std::string heard = "warm firing on shop/left; warm firing on shop/right; ";
  DUNLIN_HEARS(webhook, heard);
  ASSERT_TRUE(agent.say("freezer,unit=left t=-20\n"));
  heard += "warm ok on shop/left; ";
  DUNLIN_HEARS(webhook, heard);

  ASSERT_EQ(agent.stop(), 0);
  ASSERT_TRUE(std::filesystem::remove(agent.data_dir() + "/alert_states"));
  DUNLIN_ASSERT_OK(agent.start());
  // The device begins anew with its stored values.
  DUNLIN_HEARS(webhook, heard + "warm withdrawn on shop/right; warm firing on shop/right; ");
}

TEST(Rules, TwoGatewaysNotifyOnceAndOneTakesOver) {
  DUNLIN_FLEET(fleet);
  Webhook webhook;
  const Desk desk(fleet);
  Member& second =
      fleet.add_gateway({.name = "second", .manages = true, .more = webhook.channel("ops")});
  add_sections(desk.gateway, webhook.channel("ops"));
  Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15", "--notify", "ops"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));
  Member& leader = desk.gateway.node() < second.node() ? desk.gateway : second;
  Member& follower = &leader == &second ? desk.gateway : second;
  const auto knows = [](const Member& gateway, const std::string& state) {
    return test::after_replication([&] {
      return gateway.sql_integer("SELECT count(*) FROM fleet_alerts WHERE state = '" + state +
                                 "'") == 1;
    });
  };
  ASSERT_TRUE(agent.say(freezer_line(0)));
  ASSERT_TRUE(knows(leader, "firing") && knows(follower, "firing"));

  // The follower tells in place of a gateway that is still connected but hangs.
  leader.process().kill(SIGSTOP);
  ASSERT_TRUE(agent.say(freezer_line(-20)));
  ASSERT_TRUE(knows(follower, "ok"));
  leader.kill();
  DUNLIN_ASSERT_OK(leader.start());
  ASSERT_TRUE(knows(leader, "ok"));

  webhook.status = 503;
  ASSERT_TRUE(agent.say(freezer_line(1)));
  EXPECT_TRUE(eventually([&] {
    return leader.dunlin({"rule", "list"}).text.find("the server answered 503") !=
           std::string::npos;
  }));
  EXPECT_FALSE(leader.events("alert_not_notified").empty());
  follower.kill();
  webhook.status = 200;
  ASSERT_TRUE(knows(leader, "firing"));
  EXPECT_EQ(webhook.heard(), "warm firing on pond; warm ok on pond; warm firing on pond; ");
}

TEST(Rules, AMessageWithANewIdCorrectsAGatewayThatWasCutOff) {
  DUNLIN_FLEET(fleet);
  const Webhook webhook;
  Webhook late;  // stands for the same receiver
  late.status = 503;
  const Desk desk(fleet);
  Member& stale =
      fleet.add_gateway({.name = "stale", .manages = true, .more = late.channel("ops")});
  add_sections(desk.gateway, webhook.channel("ops"));
  Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15", "--notify", "ops"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));
  const auto has_row = [](const Member& gateway, const std::string& rows) {
    return test::after_replication(
        [&] { return gateway.sql_integer("SELECT count(*) FROM " + rows) == 1; });
  };
  ASSERT_TRUE(has_row(stale, "fleet_rules"));
  ASSERT_EQ(desk.gateway.stop(), 0);
  ASSERT_TRUE(agent.say(freezer_line(0)));
  ASSERT_TRUE(test::after_replication([&] { return !stale.events("alert_not_notified").empty(); }));

  // One gateway misses both messages of the other, whose row thus has more versions.
  stale.process().kill(SIGSTOP);
  fleet.broker().stop();
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  DUNLIN_ASSERT_OK(desk.gateway.start());
  DUNLIN_HEARS(webhook, "warm firing on pond; ");
  ASSERT_TRUE(agent.say(freezer_line(-20)));
  ASSERT_TRUE(has_row(desk.gateway, "fleet_alerts WHERE state = 'ok'"));
  fleet.broker().stop();
  late.status = 200;
  stale.process().kill(SIGCONT);
  ASSERT_TRUE(has_row(stale, "fleet_alerts WHERE state = 'firing'"));
  late.status = 503;
  EXPECT_EQ(late.alerts().at(0)["id"], webhook.alerts()[0]["id"]);

  // Its row suffices, even if the gateway returns without the channel.
  stale.kill();
  stale.configure([](Member::Options& options) { options.more.clear(); });
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  DUNLIN_ASSERT_OK(stale.start());
  DUNLIN_HEARS(webhook, "warm firing on pond; warm ok on pond; warm ok on pond; ");
  EXPECT_NE(webhook.alerts()[2]["id"], webhook.alerts()[1]["id"]) << "receivers ignore known ids";
}

TEST(Rules, ADeviceWithoutLinkOrClockSwitchesAndIsHeardLater) {
  if (std::getenv("DUNLIN_TEST_PROGRAMS") != nullptr) GTEST_SKIP() << "preloads native libraries";
  DUNLIN_FLEET(fleet);
  const Webhook webhook;
  const Desk desk(fleet);
  add_sections(desk.gateway, webhook.channel("ops"));
  const std::string chip = fleet.folder().write("gpiochip", "");
  std::vector<std::string> environment = test::clock_of_1970(
      test::built_program("test-gpio-chip.so") + " " + test::faketime_library());
  environment.push_back("ASAN_OPTIONS=verify_asan_link_order=0");
  Member& agent = fleet.add_agent(
      "pond", {.more = "[[output]]\nname = 'siren'\nline = '17'\nactive_low = true\nchip = '" +
                       chip + "'\n",
               .environment = environment});
  std::string levels;
  const auto switches = [&](const char* level) {
    levels += std::string("17 ") + level + "\n";
    return eventually([&] { return file_text(chip) == levels; });
  };
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(switches("high")) << agent.log();
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15 for 1s", "--notify",
                         "ops", "--switch", "siren", "--device", "pond"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));
  fleet.broker().stop();

  ASSERT_TRUE(agent.say("freezer temperature=3\n"));
  ASSERT_TRUE(switches("low")) << agent.log();
  ASSERT_TRUE(has_reported(agent, "firing"));
  ASSERT_EQ(agent.stop(), 0);
  ASSERT_TRUE(switches("high"));
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(switches("low")) << "the episode continues after a restart";
  ASSERT_TRUE(agent.say("freezer temperature=-20\n"));
  ASSERT_TRUE(switches("high"));
  ASSERT_TRUE(has_reported(agent, "ok"));

  ASSERT_EQ(desk.gateway.stop(), 0);
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  DUNLIN_ASSERT_OK(desk.gateway.start());
  ASSERT_TRUE(test::after_replication([&] { return webhook.heard().ends_with("ok on pond; "); }));
  const std::string heard = webhook.heard();
  EXPECT_THAT(heard, testing::MatchesRegex("(warm firing on pond; )?warm ok on pond; "));

  ASSERT_TRUE(agent.say("freezer temperature=3\n"));
  ASSERT_TRUE(switches("low"));
  DUNLIN_HEARS(webhook, heard + "warm firing on pond; ");
  ASSERT_TRUE(desk.does({"rule", "remove", "warm"}));
  EXPECT_TRUE(switches("high"));
  DUNLIN_HEARS(webhook, heard + "warm firing on pond; warm withdrawn on pond; ");
}

TEST(Rules, ADurationGoesOnAfterAReloadAndARestart) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15 for 8s"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));
  ASSERT_TRUE(agent.say("freezer temperature=3\n"));  // the only reading
  ASSERT_TRUE(has_reported(agent, "ok"));
  DUNLIN_ASSERT_OK(agent.reload());
  ASSERT_EQ(agent.stop(), 0);
  DUNLIN_ASSERT_OK(agent.start());
  EXPECT_TRUE(has_reported(agent, "firing")) << agent.log();
}

TEST(Rules, GatewaysEvaluateMissingReadingsAndDevicesThatRunNoRules) {
  DUNLIN_FLEET(fleet);
  const Webhook webhook, silence;
  const Desk desk(fleet);
  add_sections(desk.gateway, webhook.channel("ops") + silence.channel("silence"));
  Member& agent = fleet.add_agent("old", {.more = "[manage]\nenabled = false\n"});
  fleet.add_agent("no-freezer");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(
      desk.does({"rule", "add", "warm", "freezer.temperature > -15 for 10m", "--notify", "ops"}));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "waiting"));
  ASSERT_TRUE(agent.say(freezer_line(0, 700) + freezer_line(1, 50)));
  DUNLIN_HEARS(webhook, "warm firing on old; ");

  // The episodes go on after a restart of the gateway.
  ASSERT_TRUE(desk.does({"rule", "add", "silent", "freezer missing for 3s", "--notify", "silence",
                         "--cell", "default"}));
  DUNLIN_HEARS(silence, "silent firing on old; ");
  ASSERT_EQ(desk.gateway.stop(), 0);
  DUNLIN_ASSERT_OK(desk.gateway.start());
  ASSERT_TRUE(desk.sees({"rule", "list"}, "ops,\"\",firing,1,old,"));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "silence,\"\",firing,1,old,"));
  {
    const std::jthread sensor([&](const std::stop_token& stop) {
      eventually([&] { return !agent.say(freezer_line(-20)) || stop.stop_requested(); },
                 std::chrono::minutes(3));
    });
    DUNLIN_HEARS(webhook, "warm firing on old; warm ok on old; ");
    DUNLIN_HEARS(silence, "silent firing on old; silent ok on old; ");
  }
  // A device that dies while the gateway is off is missed, even if the broker forgets it.
  ASSERT_EQ(desk.gateway.stop(), 0);
  agent.kill();
  fleet.broker().kill();
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  DUNLIN_ASSERT_OK(desk.gateway.start());
  DUNLIN_HEARS(silence, "silent firing on old; silent ok on old; silent firing on old; ");
}

TEST(Rules, AScopeIsNotEmptyIfAnotherGatewayHearsItsDevices) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet, {"north"});
  fleet.add_gateway({.name = "south", .manages = true, .cells = {"south"}});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "silent", "freezer missing for 1h", "--cell", "south"}));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "no device is in the scope cell:south"));

  // The northern gateway knows the device only from its reports on another rule.
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15"}));
  Member& agent = fleet.add_agent("pond", {.cells = {"south"}});
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(test::after_replication([&] { return has_reported(agent, "waiting"); }));
  ASSERT_TRUE(agent.say(freezer_line(-9)));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "firing,1,"));
  const Member::Printed listed = desk.gateway.dunlin({"rule", "list", "-o", "csv"});
  EXPECT_THAT(listed.text, HasSubstr("cell:south"));
  EXPECT_THAT(listed.text, testing::Not(HasSubstr("no device is in the scope")));
}

TEST(Rules, AGatewayEvaluatesTheFirstReadingsOfANewDevice) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15"}));
  ASSERT_TRUE(desk.sees({"rule", "list"}, "waiting"));

  // The only reading of the device reaches the gateway together with its first Hello.
  Member& agent = fleet.add_agent("old", {.more = "[manage]\nenabled = false\n"});
  ASSERT_TRUE(eventually([&] { return desk.gateway.events("broker_connected").size() == 1; }));
  fleet.broker().stop();
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_EQ(agent.dunlin({"reading", "append", "freezer", "temperature=3"}).code, 0);
  ASSERT_EQ(agent.stop(), 0);
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  ASSERT_TRUE(eventually([&] { return desk.gateway.events("broker_connected").size() == 2; }));
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(test::after_replication([&] { return desk.gateway.readings() == 1; }));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,old,"));
}

TEST(Rules, AClockThatIsAheadCutsNoDurationShort) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member& agent = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "a", "freezer.temperature > -15 for 10m"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));
  ASSERT_TRUE(agent.say(freezer_line(0, 1800)));
  EXPECT_TRUE(has_reported(agent, "ok"));
  ASSERT_TRUE(agent.say(freezer_line(0, 1190)));
  EXPECT_TRUE(has_reported(agent, "firing"));
}

TEST(Rules, MissingFiresForADeviceThatShouldDeliverAndNeverHas) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  fleet.add_agent("wired", {.more = "[[input]]\ntype = 'serial'\nport = '/no/port'\n"
                                    "stream = 'meter'\n"});
  fleet.add_agent("named");
  fleet.add_agent("other");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.sees({"device", "list"}, "named,agent,default,up"));
  ASSERT_TRUE(desk.does({"rule", "add", "all", "meter missing for 1s"}));
  ASSERT_TRUE(desk.does({"rule", "add", "one", "pump missing for 1s", "--device", "named"}));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,wired,"));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "firing,1,named,"));
}

TEST(Rules, ADeviceMissesOnlyStreamsThatItHadAndTakesTheLastValueOfAnInstant) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member& agent = fleet.add_agent(
      "pond", {.more = "[[output]]\nname = 'fan'\nline = '4'\nchip = '/dev/null'\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "never", "pump missing for 1s", "--switch", "fan"}));
  ASSERT_TRUE(desk.does({"rule", "add", "gone", "air missing for 2s", "--switch", "fan"}));
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "air.t > 5"}));
  ASSERT_TRUE(has_reported(agent, "waiting", 3));
  const UtcMicros time = utc_now();
  ASSERT_TRUE(agent.say("air t=0 " + std::to_string(time) + "\n"));
  ASSERT_TRUE(has_reported(agent, "firing"));
  ASSERT_TRUE(agent.say("air t=9 " + std::to_string(time) + "\n"));
  const auto firings = [&](const std::string& rule) {
    return agent.sql_integer(
        "SELECT count(*) FROM 'stream_@reports' WHERE state = 'firing' AND subject = '" + rule +
        "'");
  };
  EXPECT_TRUE(eventually([&] { return firings("warm") == 1; }));
  EXPECT_EQ(firings("never"), 0);
}

TEST(Rules, ADeviceThatLostItsAlertStatesWithdrawsItsEpisodeAndFiresAgain) {
  DUNLIN_FLEET(fleet);
  const Webhook webhook;
  const Desk desk(fleet);
  add_sections(desk.gateway, webhook.channel("ops"));
  const std::string data_dir = fleet.folder().file("board");
  Member& agent = fleet.add_agent("pond");
  agent.configure([&](Member::Options& options) { options.data_dir = data_dir; });
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.temperature > -15", "--notify", "ops"}));
  ASSERT_TRUE(has_reported(agent, "waiting"));
  ASSERT_TRUE(agent.say(freezer_line(0)));
  std::string heard = "warm firing on pond; ";
  DUNLIN_HEARS(webhook, heard);
  ASSERT_EQ(agent.stop(), 0);
  ASSERT_TRUE(std::filesystem::remove(data_dir + "/alert_states"));
  DUNLIN_ASSERT_OK(agent.start());
  heard += "warm withdrawn on pond; warm firing on pond; ";
  DUNLIN_HEARS(webhook, heard);
  ASSERT_TRUE(agent.say(freezer_line(-20)));
  DUNLIN_HEARS(webhook, heard + "warm ok on pond; ");
}

TEST(Rules, TheListSaysWhatIsWrong) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member& agent = fleet.add_agent(
      "pond", {.more = "[[output]]\nname = 'fan'\nline = '4'\nchip = '/dev/null'\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_THAT(desk.gateway.dunlin({"rule", "add", "a", "air.t > 5C"}).text,
              HasSubstr("leave out the unit"));
  ASSERT_TRUE(
      desk.does({"rule", "add", "a", "air.t > 5", "--notify", "pager", "--switch", "siren"}));
  ASSERT_TRUE(desk.does({"rule", "add", "b", "air.t > 5", "--switch", "fan"}));
  ASSERT_TRUE(desk.does({"rule", "add", "c", "air.t == warm"}));
  ASSERT_TRUE(
      desk.does({"sql", "INSERT INTO fleet_rules(name, condition) VALUES('d', 'air.t >> 5')"}));
  ASSERT_TRUE(has_reported(agent, "broken"));
  ASSERT_TRUE(agent.say("air t=4\n"));
  for (const char* problem : {"no gateway has a channel called pager",
                              "pond: the device's configuration has no [[output]] called siren",
                              "pond: cannot switch fan: /dev/null",
                              "pond: the last reading cannot be compared", "broken,0"})
    EXPECT_TRUE(desk.sees({"rule", "list"}, problem));
  EXPECT_THAT(desk.gateway.dunlin({"rule", "list"}).text, HasSubstr("\nd: compare with <"));
  EXPECT_THAT(desk.gateway.dunlin({"setting", "set", "pond", "output.fan.line=5"}).text,
              HasSubstr("cannot set"));
  EXPECT_EQ(desk.gateway.dunlin({"rule", "remove", "e"}).code, 1);
  ASSERT_TRUE(desk.sees({"sql", "SELECT count(*) FROM stream_air"}, "1"));
  const std::string added = desk.gateway.dunlin({"rule", "add", "a", "aor.t > 5"}).text;
  for (const char* note : {"did you mean \"air.t\"?", "--notify pager, --switch siren", "withdrawn",
                           "Without --notify"})
    EXPECT_THAT(added, HasSubstr(note));
  EXPECT_EQ(desk.gateway.dunlin({"rule", "remove", "a"}).text, "Removed.\n");
  EXPECT_THAT(desk.gateway.dunlin({"rule", "add", "a", "air.t > 5", "--device", "pond,barn"}).text,
              HasSubstr("only one --device"));

  const Webhook webhook;
  add_sections(desk.gateway, webhook.channel("ops"));
  for (const Member* member : {&desk.gateway, &agent}) {
    EXPECT_THAT(member->run("dunlin", {"doctor", "--config", member->config()}).text,
                testing::ContainsRegex("ok +configuration"));
  }
}

}  // namespace
}  // namespace dunlin
