// An administrator adds, tests and removes whole inputs from the desk. Uses real programs and a
// mosquitto with ACLs.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "common/base/os/files.h"
#include "tests/support/modbus_slave.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

using test::Desk;
using test::eventually;
using test::Member;
using testing::HasSubstr;
using testing::Not;
using Words = std::vector<std::string>;

constexpr char kSlowHost[] = "[[input]]\ntype = 'host'\ninterval = '1h'\n";
constexpr char kPassword[] = "sesame-4711";

// Runs `dunlin input` with these words, and a file that has `toml`.
Member::Printed with_file(const test::Fleet& fleet, const Member& gateway, Words words,
                          const std::string& toml) {
  const std::string path = fleet.folder().file("input.toml");
  std::ofstream(path) << toml;
  words.insert(words.begin(), "input");
  words.push_back(path);
  return gateway.dunlin(words);
}

std::string meter_toml(const test::ModbusSlaves& meter, int address) {
  return "[[input]]\nid = 'meter'\ntype = 'modbus'\nstream = 'meter'\ninterval = '100ms'\nurl = '" +
         meter.url() +
         "'\n[[input.register]]\nfield = 'power:int64:W'\naddress = " + std::to_string(address) +
         "\n";
}

std::string doors_toml(const std::string& url, const std::string& password) {
  return "id = 'doors'\ntype = 'mqtt'\ntopics = ['doors']\nretained = true\nusername = 'plant'\n"
         "url = '" +
         url + "'\npassword = '" + password + "'\n";
}

// Returns a broker that wants kPassword, and has one retained message.
std::unique_ptr<test::Mosquitto> site_broker() {
  auto broker = test::Mosquitto::start({.username = "plant", .password = kPassword}).value();
  auto publisher = test::ChildProcess::start(
      {.program = "mosquitto_pub",
       .args = {"-h", "127.0.0.1", "-p", std::to_string(broker->port()), "-u", "plant", "-P",
                kPassword, "-r", "-t", "doors", "-m", R"({"open": 7})"}});
  EXPECT_EQ(publisher->wait(std::chrono::seconds(20)), 0);
  return broker;
}

bool any_file_has(const std::string& folder, const std::string& text) {
  return std::ranges::any_of(
      std::filesystem::recursive_directory_iterator(folder), [&](const auto& entry) {
        if (!entry.is_regular_file()) return false;
        std::ifstream file(entry.path(), std::ios::binary);
        return std::string(std::istreambuf_iterator<char>(file), {}).find(text) !=
               std::string::npos;
      });
}

TEST(DeskInputs, AreTestedSavedAndRemovedAsAWhole) {
  const test::ModbusSlaves meter({1});
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member& pump = fleet.add_agent("pump", {.more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.sees({"input", "list", "pump"}, "host,host,ok,1,host  "));
  const auto run = [&](const char* verb, const std::string& toml) {
    return with_file(fleet, desk.gateway, {verb, "pump"}, toml);
  };

  const Member::Printed wrong = run("test", meter_toml(meter, 700));
  EXPECT_EQ(wrong.code, 1);
  EXPECT_THAT(wrong.text, HasSubstr("holding 700, field power: Modbus exception 2"));
  const Member::Printed right = run("test", meter_toml(meter, 7));
  EXPECT_EQ(right.code, 0);
  EXPECT_THAT(right.text, HasSubstr("holding 7: 0x03ef (1007)\nmeter: meter  power=1007 W"));
  EXPECT_EQ(desk.gateway.sql_integer("SELECT count(*) FROM fleet_settings"), 0);
  EXPECT_EQ(pump.sql_integer("SELECT count(*) FROM samples WHERE stream = 'meter'"), 0);
  EXPECT_FALSE(any_file_has(pump.data_dir(), "0x03ef"));

  EXPECT_THAT(run("set", meter_toml(meter, -1)).text,
              HasSubstr("meter: register.0.address: should be within 0 to 65535"));
  ASSERT_EQ(run("set", meter_toml(meter, 7)).code, 0);
  EXPECT_TRUE(desk.sees({"sql", "SELECT max(power) FROM meter"}, "1007"));
  // A single setting changes the definition, and the next definition replaces both.
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.meter.register.power.address=8"}));
  EXPECT_TRUE(desk.sees({"sql", "SELECT max(power) FROM meter"}, "1008"));
  EXPECT_THAT(desk.gateway.dunlin({"input", "show", "pump", "meter"}).text,
              HasSubstr("[[input.register]]\nfield = \"power:int64:W\"\naddress = 8\n"));
  ASSERT_EQ(run("set", meter_toml(meter, 9)).code, 0);
  EXPECT_TRUE(desk.sees({"sql", "SELECT max(power) FROM meter"}, "1009"));

  ASSERT_TRUE(desk.does({"input", "remove", "pump", "host"}));
  ASSERT_TRUE(desk.does({"input", "remove", "pump", "meter"}));
  ASSERT_TRUE(desk.does({"input", "remove", "pump", "line_protocol"}));
  const auto listed = [&] {
    return desk.gateway.dunlin({"input", "list", "pump", "-o", "csv"}).text;
  };
  EXPECT_TRUE(eventually([&] {
    return listed() == "input,type,state,readings,last_reading,error\r\n";
  })) << listed();
  EXPECT_EQ(pump.events("started").size(), 1U);
}

TEST(DeskInputs, AWrongOneStopsNoOtherAndOpensNoFile) {
  const test::ModbusSlaves meter({1});
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  const std::string own =
      "[[input]]\ntype = 'exec'\ninterval = '100ms'\nformat = 'number'\n"
      "command = ['echo', '4711']\n";
  fleet.add_agent("pump", {.more = own});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.sees({"input", "list", "pump"}, "exec,exec,ok"));
  const auto set = [&](const std::string& toml) {
    return with_file(fleet, desk.gateway, {"set", "pump"}, toml).text;
  };
  EXPECT_THAT(set("type = 'exec'\ncommand = ['id']"), HasSubstr("command: names a program"));
  EXPECT_THAT(set("type = 'file'\nfile = '/etc/passwd'"), HasSubstr("file: names a file"));
  EXPECT_THAT(set("type = 'serial'\nport = '/etc/passwd'"), HasSubstr("should be a serial port"));

  // What `show` hides of the device's own files stays as it is.
  const std::string shown = desk.gateway.dunlin({"input", "show", "pump", "exec"}).text;
  ASSERT_THAT(shown, HasSubstr(R"(command = ["echo", "***"])"));
  ASSERT_THAT(set(shown + "stream = 'answer'\n"), HasSubstr("Replaced the input"));
  EXPECT_TRUE(desk.sees({"sql", "SELECT max(value) FROM answer"}, "4711"));

  ASSERT_TRUE(
      desk.does({"setting", "set", "--force", "pump", "input.id={type='exec',command=['id']}"}));
  ASSERT_THAT(set(meter_toml(meter, 7)), HasSubstr("ed the input"));
  EXPECT_TRUE(desk.sees({"sql", "SELECT max(power) FROM meter"}, "1007"));
  EXPECT_TRUE(
      desk.sees({"input", "list", "pump"}, "id,exec,failing,0,,\"command: names a program"));
}

TEST(DeskInputs, SettingsThatNoLongerFitCostOnlyTheirOwnInput) {
  DUNLIN_OPEN_FLEET(fleet);
  const Desk desk(fleet);
  desk.gateway.configure([](Member::Options& options) { options.more = kSlowHost; });
  Member& pump = fleet.add_agent("pump", {.more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.sees({"input", "list", "pump"}, "host,host,ok"));
  for (Member* const member : {&pump, &desk.gateway}) {
    const Words set{"set", member->name()}, list{"input", "list", member->name()};
    ASSERT_EQ(with_file(fleet, desk.gateway, set,
                        std::string("[[input]]\nid = 'made'\ntype = 'model'\nseed = 7\n") +
                            kSlowHost + "stream = 'h'")
                  .code,
              0);
    ASSERT_TRUE(desk.sees(list, "host,host,ok,1,h  "));
    ASSERT_TRUE(eventually([&] { return desk.gateway.dunlin({"setting", "diff"}).code == 0; }));
    member->stop();
    member->configure([](Member::Options& options) { options.more += kSlowHost; });
    DUNLIN_ASSERT_OK(member->start());
    EXPECT_TRUE(desk.sees(list, "host,host,ok,1,host  "));
    EXPECT_TRUE(desk.sees(list, "made,model,ok"));
    ASSERT_TRUE(desk.does({"input", "remove", member->name(), "host"}));
  }

  // A single key outlives the input of a label, and must not block later settings.
  ASSERT_TRUE(desk.does({"label", "add", "pump", "site"}));
  ASSERT_EQ(with_file(fleet, desk.gateway, {"set", "--label", "site"}, "type = 'model'").code, 0);
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.model.seed=2"}));
  ASSERT_TRUE(desk.sees({"input", "list", "pump"}, "model,model,ok"));
  ASSERT_TRUE(desk.does({"input", "remove", "--label", "site", "model"}));
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "log.level=warn"}));
  EXPECT_TRUE(desk.sees({"setting", "diff", "pump"}, "log.level,warn,warn,device:pump,applied"));
}

TEST(DeskInputs, APasswordReachesOnlyItsDevicesAndItsAddress) {
  DUNLIN_FLEET(fleet);
  const auto site = site_broker(), other = site_broker();
  const Desk desk(fleet);
  for (const char* const name : {"pump", "well", "late", "apart"})
    fleet.add_agent(name, {.more = kSlowHost});
  DUNLIN_ASSERT_OK(fleet.start());
  for (const char* const name : {"pump", "well", "late", "apart"})
    ASSERT_TRUE(desk.sees({"input", "list", name}, "host,host,ok"));
  ASSERT_TRUE(desk.does({"label", "add", "pump,well", "site"}));
  const auto set = [&](const std::string& url, const std::string& password) {
    return with_file(fleet, desk.gateway, {"set", "--label", "site"}, doors_toml(url, password))
        .text;
  };
  EXPECT_THAT(
      with_file(fleet, desk.gateway, {"test", "pump"}, doors_toml(site->url(), "wrong")).text,
      HasSubstr("Not authorized"));
  EXPECT_THAT(set("mqtt://plant:x@127.0.0.1", "x"), HasSubstr("url: must not contain a login"));
  ASSERT_THAT(set(site->url(), kPassword), HasSubstr("ed the input"));
  const Words delivering{"sql", "SELECT 'n=' || count(DISTINCT device) FROM doors WHERE open = 7"};
  EXPECT_TRUE(desk.sees(delivering, "n=2"));
  EXPECT_EQ(desk.gateway.dunlin({"input", "test", "pump", "doors"}).code, 0);

  ASSERT_TRUE(desk.does({"label", "add", "apart", "site"}));
  ASSERT_TRUE(desk.does({"input", "remove", "apart", "doors"}));
  EXPECT_THAT(set(site->url(), "***"), HasSubstr("this leaves out \"apart\""));
  EXPECT_THAT(set(other->url(), "***"),
              HasSubstr("password: the stored one is for another address"));
  ASSERT_TRUE(desk.does({"setting", "set", "--force", "pump", "input.doors.url=" + other->url()}));
  EXPECT_TRUE(desk.sees({"input", "list", "pump"}, "for another address"));
  // A forged address in the row does not help, because the encryption covers the address.
  ASSERT_TRUE(
      desk.does({"sql", "UPDATE fleet_settings SET value = replace(value, '" + site->url() +
                            "', '" + other->url() + "') WHERE key = 'input.doors.password'"}));
  EXPECT_TRUE(desk.sees({"input", "list", "pump"}, "for another board"));
  EXPECT_THAT(other->log(), Not(HasSubstr(" as dunlin")));

  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.doors.url="}));
  EXPECT_THAT(desk.gateway.dunlin({"label", "add", "late", "site"}).text,
              HasSubstr("with its password again"));
  EXPECT_TRUE(desk.sees({"input", "list", "late"}, "password: this device has none yet"));
  ASSERT_THAT(set(site->url(), kPassword), HasSubstr("ed the input"));
  EXPECT_TRUE(desk.sees(delivering, "n=3"));
  ASSERT_TRUE(desk.does({"label", "remove", "late", "site"}));
  EXPECT_TRUE(eventually([&] { return desk.gateway.dunlin({"setting", "diff"}).code == 0; }));

  std::filesystem::remove(fleet.folder().file("input.toml"));
  EXPECT_FALSE(any_file_has(fleet.folder().path(), kPassword));
  EXPECT_THAT(desk.gateway.dunlin({"input", "show", "--label", "site"}).text,
              HasSubstr("password = \"***\""));
}

TEST(DeskInputs, AGatewayRunsItsOwnAlsoAfterARestart) {
  DUNLIN_OPEN_FLEET(fleet);
  const auto site = site_broker();
  const Desk desk(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  const auto run = [&](const char* verb, const std::string& toml) {
    return with_file(fleet, desk.gateway, {verb, "gateway"}, toml).text;
  };
  ASSERT_TRUE(desk.does({"setting", "set", "--fleet", "--force", "input.x.type=host"}));
  EXPECT_THAT(run("test", doors_toml(site->url(), kPassword)), HasSubstr("doors  open=7"));
  ASSERT_THAT(run("set", doors_toml(site->url(), kPassword)), HasSubstr("ed the input"));
  EXPECT_TRUE(desk.sees({"sql", "SELECT max(open) FROM doors"}, "7"));

  // The test of an input that holds its port interrupts it, and starts it again.
  const std::string port = std::to_string(test::free_port());
  const std::string http = "type = 'http'\nlisten = '127.0.0.1:" + port + "'\n";
  ASSERT_THAT(run("set", http), HasSubstr("ed the input"));
  const auto posts = [&] {
    return test::http_post(std::uint16_t(std::stoi(port)), "/", R"({"rain": 3})").ok();
  };
  ASSERT_TRUE(eventually(posts));
  EXPECT_THAT(desk.gateway.dunlin({"input", "test", "gateway", "http", "--timeout", "100ms"}).text,
              Not(HasSubstr("error")));
  EXPECT_TRUE(eventually(posts));

  desk.gateway.stop();
  DUNLIN_ASSERT_OK(desk.gateway.start());
  EXPECT_TRUE(eventually(posts));
  EXPECT_TRUE(eventually(
      [&] { return desk.gateway.dunlin({"input", "test", "gateway", "doors"}).code == 0; }));
  EXPECT_THAT(desk.gateway.dunlin({"input", "list", "gateway"}).text, Not(HasSubstr("host")));
  EXPECT_THAT(desk.gateway.dunlin({"setting", "diff"}).text, Not(HasSubstr("input.doors")));
}

}  // namespace
}  // namespace dunlin
