// An operator changes settings and runs commands on devices. Uses real programs and a mosquitto
// with ACLs.
//
// check: medium -- Commands.DoNot* Settings.ADeviceReverts*
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <thread>

#include "common/base/os/files.h"
#include "common/base/os/local_user.h"
#include "common/client/node_client.h"
#include "common/node/topics.h"
#include "tests/support/eventually.h"
#include "tests/support/faketime.h"
#include "tests/support/fleet.h"
#include "tests/support/modbus_slave.h"
#include "tests/support/peer.h"
#include "tests/support/publisher.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

using test::Desk;
using test::eventually;
using test::Member;
using testing::HasSubstr;
using Words = std::vector<std::string>;

constexpr char kSlowHost[] = "[[input]]\ntype = \"host\"\ninterval = \"1h\"\n";

std::string content_of(const std::string& path) {
  const Result<std::string> text = read_small_file(path);
  return text.ok() ? *text : "";
}

std::int64_t host_readings(const Member& member, const std::string& name) {
  return member.sql_integer("SELECT count(*) FROM stream_host WHERE device = '" + name + "'");
}

// Returns a [[program]] that adds a line to `file`, and then runs `more`.
std::string marking(const std::string& name, const std::string& file,
                    const std::string& more = "") {
  return "[[program]]\nname = '" + name + "'\ncommand = ['sh', '-c', 'echo ran >>" + file + "; " +
         more + "']\n";
}

// Posts to a member's Unix socket, and returns the text of the error, if any.
std::string over_socket(const Member& member, const std::string& path, const std::string& body) {
  const client::NodeClient node(client::socket_transport(member.data_dir() + "/dunlin.sock", ""),
                                "");
  const Result<client::Answer> answer = node.send({"POST", path, body});
  return answer.ok() ? "" : answer.error().context;
}

TEST(Settings, ReachTheirScopeAndTheNarrowestWins) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet, {"north", "south"});
  const std::string claims_class = std::string(kSlowHost) + "[manage]\nclass = 'pi'\n";
  fleet.add_agent("own", {.cells = {"north"}, .device_class = "pi", .more = kSlowHost});
  fleet.add_agent("celled", {.cells = {"north"}, .device_class = "pi", .more = kSlowHost});
  fleet.add_agent("classed", {.cells = {"south"}, .device_class = "pi", .more = kSlowHost});
  const Member& plain = fleet.add_agent("plain", {.cells = {"south"}, .more = claims_class});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"setting", "set", "own", "input.host.interval=50ms"}));
  ASSERT_TRUE(desk.does({"setting", "set", "--cell", "north", "input.host.interval=2h"}));
  ASSERT_TRUE(desk.does({"setting", "set", "--class", "pi", "input.host.interval=3h"}));
  ASSERT_TRUE(desk.does({"setting", "set", "--fleet", "input.host.interval=4h"}));
  for (const char* row : {"own,input.host.interval,50ms,50ms,device:own,applied",
                          "celled,input.host.interval,2h,2h,cell:north,applied",
                          "classed,input.host.interval,3h,3h,class:pi,applied",
                          "plain,input.host.interval,4h,4h,fleet,applied"})
    ASSERT_TRUE(desk.sees({"setting", "diff", "--all"}, row));
  EXPECT_TRUE(eventually([&] { return host_readings(desk.gateway, "own") > 10; }));
  EXPECT_EQ(desk.gateway.dunlin({"setting", "diff"}).code, 0);
  EXPECT_TRUE(eventually(
      [&] { return desk.gateway.dunlin({"status"}).text.find("--class") != std::string::npos; }));
  EXPECT_EQ(plain.events("started").size(), 1U) << "a change of an input reopens nothing";
  EXPECT_FALSE(std::filesystem::exists(plain.data_dir() + "/tables.db"));

  ASSERT_TRUE(desk.does({"setting", "set", "own", "input.host.interval="}));
  EXPECT_TRUE(
      desk.sees({"setting", "diff", "own"}, "own,input.host.interval,2h,2h,cell:north,applied"));
}

TEST(Settings, ALabelIsAScopeForRegistersRulesAndCommands) {
  const test::ModbusSlaves meter({1});
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  fleet.add_agent(
      "pump",
      {.more = "[[input]]\ntype = 'modbus'\ninterval = '100ms'\nurl = '" + meter.url() +
               "'\nregister = [{field = 'power', address = 1}]\n" + marking("login", "hunter2")});
  fleet.add_agent("well", {.more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.sees({"device", "list"}, "well,agent,default,up"));
  ASSERT_TRUE(desk.does({"label", "add", "pump", "meters"}));
  const auto set = [&](const std::string& setting) {
    return desk.gateway.dunlin({"setting", "set", "--label", "meters", setting}).text;
  };
  const std::string key = "input.modbus.register.";
  EXPECT_THAT(set(key + "power.adress=7"), HasSubstr("did you mean \"address\""));
  ASSERT_TRUE(desk.sees({"setting", "show", "pump"}, key + "power.address,1,/"));
  EXPECT_THAT(set(key + "powr.address=7"), HasSubstr("did you mean \"power\""));
  EXPECT_EQ(desk.gateway.sql_integer("SELECT count(*) FROM fleet_settings"), 0);
  EXPECT_EQ(desk.gateway.sql_integer(
                "SELECT count(*) FROM 'stream_@reports' WHERE data GLOB '*hunter2*'"),
            0);

  ASSERT_TRUE(desk.does({"setting", "set", "--label", "meters", key + "power.address=7",
                         "input.modbus.clean.power.scale=0.5", key + "energy.field=energy",
                         key + "energy.address=2", key + "energy.type=u32"}));
  ASSERT_TRUE(desk.does({"rule", "add", "high", "modbus.energy > 1", "--label", "meters"}));
  const Words latest{"sql", "SELECT power, energy FROM modbus ORDER BY time DESC LIMIT 1"};
  ASSERT_TRUE(desk.sees(latest, "503.5," + std::to_string(1002 << 16 | 1003)));
  EXPECT_TRUE(desk.sees({"setting", "show", "pump"}, "power.address,7,setting for label:meters"));
  EXPECT_TRUE(desk.sees({"sql", "SELECT device, state FROM 'stream_@reports'"}, "pump,firing"));
  EXPECT_THAT(desk.gateway.dunlin({"command", "run", "--label", "meters", "flush"}).text,
              HasSubstr("pump  done"));
  EXPECT_EQ(
      desk.gateway.sql_integer("SELECT count(*) FROM 'stream_@reports' WHERE device = 'well'"), 0);

  ASSERT_TRUE(desk.does({"label", "remove", "pump", "meters"}));
  EXPECT_TRUE(desk.sees(latest, "\n1001"));
  EXPECT_EQ(desk.gateway.sql_integer(
                "SELECT count(*) FROM 'stream_@reports' WHERE kind = 'configuration'"),
            1);
  EXPECT_THAT(desk.gateway.dunlin({"setting", "set", "--fleet", "input.host.interval=2h"}).text,
              HasSubstr("Warning: 1 device in fleet"));

  ASSERT_TRUE(desk.does({"setting", "set", "--label", "empty", "input.modbus.interval=2h"}));
  EXPECT_THAT(desk.gateway.dunlin({"label", "add", "well", "empty"}).text,
              HasSubstr("no [[input]] is called modbus"));
  const std::string labelled = "SELECT count(*) FROM fleet_labels WHERE label = 'empty'";
  EXPECT_EQ(desk.gateway.sql_integer(labelled), 0);
  EXPECT_THAT(desk.gateway.dunlin({"label", "add", "pump,well", "empty"}).text,
              HasSubstr("Warning: 1 device will"));
  EXPECT_EQ(desk.gateway.sql_integer(labelled), 2);
}

TEST(Settings, SetTheCleaningStepsOfAnInput) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  const Member& pump = fleet.add_agent(
      "pump",
      {.more = "[[input]]\ntype = 'exec'\ninterval = '200ms'\ncommand = ['echo', "
               "'{\"up\": {\"air\": {\"t 1\": \"215\"}, \"spike\": 127, \"gone\": -2}}']\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.exec.root=up", "input.exec.missing=-1,-2",
                         "input.exec.where=spike > 0 or spike < -5",
                         "input.exec.clean.spike.max=85", "input.exec.clean.\"air.t 1\".scale=0.1",
                         "input.exec.clean.\"air.t 1\".rename=t"}));
  EXPECT_TRUE(desk.sees({"sql", "SELECT max(t), count(spike), count(gone) FROM exec"}, "21.5,0,0"));
  EXPECT_GT(pump.metric("dunlin_input_values_out_of_range_total{input=\"exec\"}"), 0);
  const Member::Printed tried = pump.command({"test"});
  EXPECT_EQ(tried.code, 0);
  EXPECT_THAT(tried.text, HasSubstr("exec  t=21.5\n"));
  EXPECT_THAT(tried.text, HasSubstr("spike = 127 is above max = 85"));
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.exec.clean.\"air.t 1\".deadband=0.5",
                         "input.exec.pause_max=20m"}));
  EXPECT_TRUE(eventually(
      [&] { return pump.metric("dunlin_input_readings_filtered_total{input=\"exec\"}") > 0; }));
  EXPECT_NE(desk.gateway.dunlin({"setting", "set", "pump", "input.exec.\"command\"=id"}).code, 0);
}

TEST(Settings, WaitForADeviceThatIsOffAndSurviveItsRestart) {
  DUNLIN_FLEET(fleet);
  Desk desk(fleet);
  Member& pump = fleet.add_agent("pump", {.more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.sees({"device", "list"}, "pump,agent,default,up"));
  pump.kill();
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.host.interval=50ms"}));
  ASSERT_TRUE(desk.sees({"setting", "diff"}, "waiting,the device is not connected"));
  EXPECT_EQ(desk.gateway.dunlin({"setting", "diff"}).code, 1);
  // The broker loses its retained messages, so the gateway has to publish the state again.
  fleet.broker().kill();
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  DUNLIN_ASSERT_OK(pump.start());
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "50ms,50ms,device:pump,applied"));

  fleet.broker().kill();
  pump.kill();
  const std::int64_t before = host_readings(pump, "pump");
  DUNLIN_ASSERT_OK(pump.start());
  EXPECT_TRUE(eventually([&] { return host_readings(pump, "pump") > before + 10; })) << pump.log();
}

TEST(Settings, AWrongSettingIsRefusedWithTheReason) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  fleet.add_agent("pump", {.more = kSlowHost});
  fleet.add_agent("hermit", {.more = "[manage]\nenabled = false\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"setting", "set", "pump,hermit", "input.host.interval=2h"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "2h,2h,device:pump,applied"));
  EXPECT_TRUE(desk.sees({"setting", "diff", "hermit"}, "disables [manage]"));
  EXPECT_THAT(desk.gateway.dunlin({"setting", "set", "pump", "input.host.interval=soon"}).text,
              HasSubstr("should be a duration"));
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.host.interval=soon", "--force"}));
  EXPECT_TRUE(desk.sees({"setting", "diff", "pump"}, "soon,2h,device:pump,refused"));
  EXPECT_TRUE(desk.sees({"setting", "diff", "pump"}, "should be a duration"));
  EXPECT_THAT(desk.gateway.dunlin({"setting", "set", "pmup", "log.level=warn"}).text,
              HasSubstr("did you mean \"pump\""));
  EXPECT_THAT(desk.gateway.dunlin({"setting", "set", "--cell", "defualt", "log.level=warn"}).text,
              HasSubstr("did you mean \"cell:default\""));
  EXPECT_TRUE(desk.sees({"setting", "diff"}, "cell:defualt,unused"));
  // The device does not rely on the command line's check.
  EXPECT_EQ(desk.gateway.dunlin({"setting", "set", "pump", "input.x.command=sh"}).code, 2);
  ASSERT_TRUE(desk.does({"sql",
                         "INSERT INTO fleet_settings(scope, key, value)"
                         " VALUES('fleet', 'input.x.command', 'sh')"}));
  EXPECT_TRUE(desk.sees({"setting", "diff", "pump"}, "may name a program"));
}

TEST(Settings, LeaveTheDiffWhenTheirLastRowIsDeleted) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  fleet.add_agent("pump", {.more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  // The row has no time, so the gateway does not wait for newer rows after the deletion.
  ASSERT_TRUE(desk.does({"sql",
                         "INSERT INTO fleet_settings(scope, key, value)"
                         " VALUES('fleet', 'input.host.interval', '2h')"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "2h,2h,fleet,applied"));
  ASSERT_TRUE(desk.does({"sql", "DELETE FROM fleet_settings"}));
  EXPECT_TRUE(desk.does({"setting", "diff"}));
}

TEST(Settings, TheCommandLineWaitsWhileTheDatabaseReopens) {
  DUNLIN_OPEN_FLEET(fleet);
  Member& pump = fleet.add_agent("pump");
  DUNLIN_ASSERT_OK(fleet.start());
  std::atomic<bool> done = false;
  const std::jthread reloads([&] {
    for (int i = 0; i < 3; ++i) EXPECT_TRUE(pump.reload().ok());
    done = true;
  });
  while (!done)
    EXPECT_THAT(pump.dunlin({"device", "list"}).text, testing::Not(HasSubstr("not running")));
}

// The socket refuses connections, as it does for a moment after a node has created it.
TEST(Settings, TheCommandLineWaitsUntilTheSocketListens) {
  DUNLIN_OPEN_FLEET(fleet);
  Member& pump = fleet.add_agent("pump");
  DUNLIN_ASSERT_OK(fleet.start());
  pump.kill();
  const auto folder = std::filesystem::path(pump.database()).parent_path();
  const auto touch = [&] {
    std::filesystem::last_write_time(folder, std::chrono::file_clock::now());
  };
  touch();
  const std::jthread asks([&] { EXPECT_EQ(pump.dunlin({"device", "list"}).code, 0); });
  for (int i = 0; i < 10; ++i, touch()) EXPECT_NE(pump.command({"healthcheck"}).code, 0);
  DUNLIN_ASSERT_OK(pump.start());
}

TEST(Settings, LoseNoReadingWhileTheDatabaseReopens) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  const Member& pump = fleet.add_agent("pump");
  DUNLIN_ASSERT_OK(fleet.start());
  std::atomic<std::int64_t> said = 0, failed = 0;
  std::jthread sensor([&](const std::stop_token& stop) {
    // A socket that closes for a moment refuses the connection, because the sensor does not wait.
    for (std::chrono::seconds timeout(20); !stop.stop_requested(); timeout = {})
      ++(pump.say("air n=" + std::to_string(said) + "i\n", timeout) ? said : failed);
  });
  for (const std::string size : {"40MiB", "50MiB", "60MiB"}) {
    ASSERT_TRUE(desk.does({"setting", "set", "pump", "storage.max_bytes=" + size}));
    ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, size + "," + size + ",device:pump,applied"));
  }
  sensor = {};
  EXPECT_EQ(failed, 0);
  EXPECT_EQ(pump.events("started").size(), 4U);
  const auto stored = [&] { return desk.gateway.sql_integer("SELECT count(*) FROM stream_air"); };
  EXPECT_TRUE(eventually([&] { return stored() == said; })) << stored() << " of " << said;
}

TEST(Settings, TheLogChangesWithoutAReconnect) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  const Member& pump = fleet.add_agent("pump");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "log.format=logfmt"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "logfmt,logfmt,device:pump,applied"));
  EXPECT_EQ(pump.dunlin({"token", "add", "reader", "--read"}).code, 0);
  EXPECT_THAT(pump.log(), HasSubstr("event=access_changed"));
  EXPECT_THAT(pump.log(), testing::Not(HasSubstr("event=started")));
}

TEST(Plan, ItsEndpointsCheckTheirInputAndRecordTheUser) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  const std::string deep = std::string(50, '[') + std::string(50, ']');
  for (const auto& [path, body, said] : std::vector<std::array<std::string, 3>>{
           {"settings", "[]", "JSON object"},
           {"settings", R"({"scopes":["north"],"settings":{"log.level":"warn"}})", "a scope is"},
           {"settings", R"({"scopes":["fleet"],"settings":{"node.name":"x"}})", "cannot set"},
           {"settings", R"({"scopes":["fleet"],"settings":{"log.level":)" + deep + "}}",
            "one line"},
           {"commands", R"({"scopes":)" + deep + "}", "wrong type"},
           {"commands", R"({"scopes":["fleet"],"name":"flush","expires":1})", "unknown member"},
           {"commands", R"({"scopes":["fleet"],"name":"flush","expires_seconds":1e99})", "from 0"},
           {"rollouts", R"({"scope":"fleet","manifest":"x"})", "SHA-256"},
           {"rollouts/stop", R"({"id":"x"})", "no rollout"}})
    EXPECT_THAT(over_socket(desk.gateway, "/v1/" + path, body), HasSubstr(said)) << said;
  EXPECT_EQ(over_socket(desk.gateway, "/v1/commands", R"({"scopes":["fleet"],"name":"flush"})"),
            "");
  EXPECT_TRUE(desk.sees({"command", "list"}, "flush,fleet," + user_at_host(::getuid())));
}

TEST(Settings, ADeviceRevertsASettingThatCutsItOff) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member& pump = fleet.add_agent("pump", {.more = "[manage]\nrollback_after = '8s'\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  const Words cut{"setting", "set", "pump", "broker.url=mqtts://127.0.0.1:1"};
  ASSERT_TRUE(desk.does(cut));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "reverted,no gateway answered within 8 s"))
      << pump.log();

  ASSERT_TRUE(desk.does({"setting", "set", "pump", "log.level=debug"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "correct or remove them"));
  EXPECT_EQ(pump.events("started").size(), 3U);

  // The same setting gets another trial, and an agent that keeps crashing ends that trial, too.
  ASSERT_TRUE(desk.does(cut));
  ASSERT_TRUE(eventually([&] { return pump.events("started").size() == 4; })) << pump.log();
  for (int crash = 0; crash < 3; ++crash) {
    pump.kill();
    DUNLIN_ASSERT_OK(pump.start());
  }
  EXPECT_TRUE(desk.sees({"setting", "diff", "pump"}, "reverted,Dunlin restarted three times"));
}

TEST(Settings, KeepTheWayToTheBrokerWhenOthersNoLongerFit) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  Member& pump = fleet.add_agent(
      "pump", {.more = "[[track]]\nname = 'slow'\n[[stream]]\nname = 'air'\ntrack = 'slow'\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "broker.url=" + fleet.broker().url(),
                         "track.slow.flush_interval=10s"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "10s,10s,device:pump,applied"));
  pump.stop();
  pump.configure([](Member::Options& own) {
    own.more = "";
    own.broker_url = "mqtt://127.0.0.1:1";
  });
  DUNLIN_ASSERT_OK(pump.start());
  EXPECT_TRUE(desk.sees({"setting", "diff", "pump"}, "no [[track]] is called slow"));
}

TEST(Settings, NeedTheRightAndCannotBeForgedOrReplayed) {
  DUNLIN_FLEET(fleet);
  Desk desk(fleet);
  const Member& other = fleet.add_gateway({.name = "other"});
  const Member& pump = fleet.add_agent("pump", {.more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_THAT(other.dunlin({"setting", "set", "--fleet", "log.level=debug"}).text,
              HasSubstr("--manage"));
  EXPECT_THAT(other.dunlin({"sql", "CREATE UNIQUE INDEX one ON fleet_settings(value)"}).text,
              HasSubstr("built in"));
  const std::string stored = pump.data_dir() + "/desired";
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.host.interval=2h"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "2h,2h,device:pump,applied"));
  const std::string old = content_of(stored);
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.host.interval=3h"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "3h,3h,device:pump,applied"));
  desk.gateway.stop();
  const std::string present = content_of(stored);
  std::string forged = present;
  forged.replace(forged.find("b3h"), 3, "b4h");  // 'b' is CBOR's head of a text with two bytes

  // The gateway's login may write the topic, and so stands in for a hostile broker.
  const auto publish = [&](const std::string& message) {
    const std::string login = desk.gateway.data_dir();
    return test::run_program(
        {.program = "mosquitto_pub",
         .args = {"-h", "127.0.0.1", "-p", std::to_string(fleet.broker().port()), "--cafile",
                  login + "/fleet.crt", "--cert", login + "/node.crt", "--key", login + "/node.key",
                  "-q", "1", "-t", "dunlin/v1/default/default/desired/" + pump.node(), "-f",
                  fleet.folder().write("message", message)}});
  };
  ASSERT_EQ(publish(old), 0);
  ASSERT_EQ(publish(forged), 0);
  ASSERT_TRUE(eventually([&] { return pump.log().find("\"refused\"") != std::string::npos; }));
  EXPECT_EQ(content_of(stored), present);
}

TEST(Settings, CrossCellsAndComeFromTheOperatorsAgent) {
  DUNLIN_FLEET(fleet);
  const Desk north(fleet, {"north"});
  const Member& south = fleet.add_gateway({.name = "south", .manages = true, .cells = {"south"}});
  const Member& laptop =
      fleet.add_agent("laptop", {.of_operator = true, .cells = {"north"}, .more = "[tables]\n"});
  const Member& pump = fleet.add_agent("pump", {.cells = {"south"}, .more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_THAT(laptop.dunlin({"setting", "set", "--cell", "south", "input.host.interval=50ms"}).text,
              HasSubstr("not a gateway"));
  const Member::Printed set =
      laptop.dunlin({"sql",
                     "INSERT INTO fleet_settings(scope, key, value)"
                     " VALUES('cell:south', 'input.host.interval', '50ms')"});
  EXPECT_EQ(set.code, 0) << set.text;
  EXPECT_TRUE(test::after_replication([&] { return host_readings(pump, "pump") > 10; }))
      << south.log();
}

TEST(Commands, RunOnManyDevicesAndLogTheRequesterAndTheResult) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  const std::string marks = fleet.folder().file("marks");
  const Member& pump = fleet.add_agent(
      "pump", {.more = kSlowHost + marking("check", marks, "echo fine") +
                       marking("slow", marks, "sleep 1000") + "timeout = '200ms'\n"});
  fleet.add_agent("pond", {.more = marking("check", marks, "echo dry >&2; exit 3")});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"command", "run", "pump,pond", "flush"}));
  const Member::Printed checked = desk.gateway.dunlin({"command", "run", "--fleet", "check"});
  EXPECT_EQ(checked.code, 1);
  EXPECT_THAT(checked.text, testing::ContainsRegex("pump +done +fine"));
  EXPECT_THAT(checked.text, testing::ContainsRegex("pond +failed .*3: dry"));
  EXPECT_TRUE(desk.sees(
      {"sql", "SELECT device, state, data GLOB 'check, asked by ?*@*' FROM \"stream_@reports\""},
      "pump,done,1"));

  ASSERT_TRUE(eventually([&] { return host_readings(pump, "pump") == 1; }));
  EXPECT_EQ(desk.gateway.dunlin({"command", "run", "pump", "restart-input", "host"}).code, 0);
  EXPECT_TRUE(eventually([&] { return host_readings(pump, "pump") == 2; }));
  const auto result = [&](Words words) {
    words.insert(words.begin(), {"command", "run", "pump"});
    return desk.gateway.dunlin(words).text;
  };
  EXPECT_THAT(result({"restart-input", "hots"}), HasSubstr("did you mean \"host\""));
  EXPECT_THAT(result({"sh"}), HasSubstr("has only the commands"));
  EXPECT_THAT(result({"slow"}), HasSubstr("did not end in time"));
  EXPECT_THAT(result({"reboot"}), HasSubstr("may not reboot its machine"));
  const std::string diagnosis = result({"diagnose"}).substr(8, 14);
  EXPECT_THAT(desk.gateway.dunlin({"command", "list", diagnosis}).text, HasSubstr("--output"));
  EXPECT_THAT(desk.gateway.dunlin({"command", "list", diagnosis, "--output"}).text,
              testing::AllOf(HasSubstr("input host: running"), HasSubstr("did not end in time")));
  EXPECT_THAT(result({"restart"}), HasSubstr("Dunlin has started again"));
  EXPECT_EQ(pump.events("started").size(), 2U);
}

TEST(Commands, DoNotRunTwiceOrWaitForSlowOnes) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  const std::string marks = fleet.folder().file("marks");
  // The program runs as long as the agent does.
  Member& pump = fleet.add_agent(
      "pump", {.more = marking("slow", marks, "while kill -0 $PPID; do sleep 0.1; done")});
  fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  const std::string slow = desk.asks({"pump", "slow"});
  ASSERT_TRUE(desk.sees({"command", "list", slow}, "pump,running"));
  ASSERT_TRUE(eventually([&] { return content_of(marks) == "ran\n"; }));
  pump.kill();
  DUNLIN_ASSERT_OK(pump.start());
  EXPECT_TRUE(desk.sees({"command", "list", slow}, "pump,interrupted"));

  const std::string again = desk.asks({"pump", "slow"});
  ASSERT_TRUE(desk.sees({"command", "list", again}, "pump,running"));
  ASSERT_TRUE(eventually([&] { return content_of(marks) == "ran\nran\n"; }));
  EXPECT_TRUE(desk.does({"command", "run", "pump,pond", "flush"}));
  pump.kill();
  std::ofstream(pump.data_dir() + "/commands") << "damaged";
  DUNLIN_ASSERT_OK(pump.start());
  EXPECT_TRUE(desk.sees({"command", "list", again}, "lost its list of commands"));
  EXPECT_TRUE(desk.does({"command", "run", "pump", "flush"}));
  EXPECT_EQ(content_of(marks), "ran\nran\n");
}

// Lets a command expire while its device is off. `clock` is the device's time, as faketime takes
// it.
void expect_that_an_expired_command_does_not_run(const std::string& clock) {
  DUNLIN_OPEN_FLEET(fleet);
  Desk desk(fleet);
  const std::string marks = fleet.folder().file("marks");
  const std::string faketime = test::faketime_library();
  ASSERT_NE(faketime, "") << "install faketime";
  Member& pump =
      fleet.add_agent("pump", {.more = marking("mark", marks),
                               .environment = {"LD_PRELOAD=" + faketime, "FAKETIME=" + clock,
                                               "FAKETIME_DONT_FAKE_MONOTONIC=1"}});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"command", "run", "pump", "flush"}));
  pump.stop();
  const std::string id = desk.asks({"pump", "mark", "--expires", "5s"});
  const std::string topic = "dunlin/v1/default/default/desired/" + pump.node();
  const std::string port = std::to_string(fleet.broker().port());
  const std::string kept = fleet.folder().file("kept");
  ASSERT_TRUE(eventually([&] {
    std::filesystem::remove(kept);
    test::run_program({.program = "mosquitto_sub",
                       .args = {"-p", port, "-t", topic, "-C", "1", "-N"},
                       .output_file = kept});
    return content_of(kept).find(id) != std::string::npos;
  }));
  ASSERT_TRUE(desk.sees({"command", "list", id}, "pump,expired"));

  // The broker still shows the message from before the expiry, and no gateway tells the time.
  desk.gateway.stop();
  ASSERT_EQ(test::run_program({.program = "mosquitto_pub",
                               .args = {"-p", port, "-t", topic, "-r", "-q", "1", "-f", kept}}),
            0);
  DUNLIN_ASSERT_OK(pump.start());
  ASSERT_TRUE(
      eventually([&] { return content_of(pump.data_dir() + "/desired") == content_of(kept); }));
  DUNLIN_ASSERT_OK(desk.gateway.start());
  EXPECT_TRUE(desk.does({"command", "run", "pump", "flush"}));
  EXPECT_EQ(content_of(marks), "");
}

TEST(Commands, DoNotRunAfterTheyExpireOnADeviceWithoutAClock) {
  expect_that_an_expired_command_does_not_run("@1970-01-02 00:00:00");
}

TEST(Commands, DoNotRunAfterTheyExpireOnADeviceWithASlowClock) {
  expect_that_an_expired_command_does_not_run("-14d");
}

TEST(Manage, NothingWaitsForAMicrocontroller) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  fleet.add_agent("pi");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"command", "run", "pi", "flush"}));
  test::Peer board;
  board.name = "board";
  board.capabilities = {"micro", "max_message/512", "sleeps/600"};
  test::Publisher link(fleet.broker().url(), "board");
  const auto say = [&](replication::TopicClass topic, const Bytes& payload) {
    return link.say(node::topic_name("default", "default", topic, board.node()), payload);
  };
  ASSERT_TRUE(say(replication::TopicClass::hello, board.hello()));
  ASSERT_TRUE(desk.sees({"device", "list"}, ",micro,"));

  for (const Words& words :
       {Words{"setting", "set", "board", "log.level=debug"}, Words{"setting", "show", "board"},
        Words{"command", "run", "board", "flush"},
        Words{"rule", "add", "fan", "air.t > 5", "--device", "board", "--switch", "fan"}}) {
    const Member::Printed refused = desk.gateway.dunlin(words);
    EXPECT_NE(refused.code, 0);
    EXPECT_THAT(refused.text, HasSubstr("a microcontroller does not support"));
  }
  const Member::Printed all = desk.gateway.dunlin({"command", "run", "--fleet", "flush"});
  EXPECT_EQ(all.code, 0);
  EXPECT_THAT(all.text, HasSubstr("board  unsupported"));
  EXPECT_THAT(desk.gateway.dunlin({"setting", "set", "--fleet", "log.level=debug"}).text,
              HasSubstr("leaves out 1 device"));
  EXPECT_TRUE(desk.sees({"setting", "diff"}, "unsupported"));
  EXPECT_TRUE(desk.does({"setting", "diff"}));
}

TEST(ManageMistakes, ADevicesNameIsNoLabel) {
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  for (const char* name : {"a", "b"}) fleet.add_agent(name);
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(test::eventually(
      [&] { return desk.gateway.dunlin({"label", "add", "a,b", "north"}).code == 0; }));
  EXPECT_THAT(desk.gateway.dunlin({"label", "add", "a", "b", "south"}).text,
              testing::HasSubstr("b is a device"));
  EXPECT_EQ(desk.gateway.sql_integer("SELECT count(*) FROM fleet_labels"), 2);
}

TEST(ManageMistakes, ALongSleepNeedsAConfirmation) {
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  fleet.add_agent("a");
  fleet.add_agent("weekly", {.more = "[link]\nsend_interval = '7d'\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  const auto said = [&](std::vector<std::string> words) { return desk.gateway.dunlin(words).text; };
  const auto rows = [&](const std::string& table) {
    return desk.gateway.sql_integer("SELECT count(*) FROM " + table);
  };
  ASSERT_TRUE(
      test::eventually([&] { return said({"label", "add", "a,weekly", "x"}) == "Saved.\n"; }));
  const auto asks = testing::ContainsRegex("unreachable for 7 days.*--yes");
  EXPECT_THAT(
      said({"setting", "set", "a", "link.send_interval=1w", "link.disconnect=true", "--force"}),
      asks);
  EXPECT_THAT(said({"setting", "set", "--fleet", "link.send_interval=168h"}), asks);
  EXPECT_THAT(said({"setting", "set", "weekly", "link.disconnect=true"}), asks);
  EXPECT_EQ(rows("fleet_settings"), 0);

  said({"setting", "set", "--label", "daily", "link.send_interval=1d", "link.disconnect=true"});
  said({"setting", "set", "--label", "awake", "link.send_interval=7d", "link.disconnect=false"});
  said({"setting", "set", "--label", "far", "link.send_interval=7d", "link.disconnect=true",
        "--yes"});
  EXPECT_EQ(rows("fleet_settings"), 6);
  EXPECT_THAT(said({"label", "add", "a", "far"}), asks);
  EXPECT_EQ(rows("fleet_labels"), 2);
  said({"label", "add", "a", "far", "--yes"});
  EXPECT_EQ(rows("fleet_labels"), 3);
}

}  // namespace
}  // namespace dunlin
