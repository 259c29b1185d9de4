// A gateway runs alone, takes readings itself, and later joins a fleet. Uses real programs.
//
// check: medium -- OneProcess.ReadsAnMqttInput* OneProcess.RetentionDeletes*
#include <gmock/gmock.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "common/base/os/files.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"
#include "tests/support/lone_gateway.h"
#include "tests/system/integration/receivers.h"
#include "tests/system/integration/shell.h"

namespace dunlin {
namespace {

using test::eventually;
using test::Member;
using testing::HasSubstr;

// Returns readings that are a second apart, and whose values compress badly.
std::string rooms(std::int64_t first, std::int64_t count) {
  std::string lines;
  for (std::int64_t i = first; i < first + count; ++i) {
    lines += "climate,room=r" + std::to_string(i % 4) + " n=" + std::to_string(i) +
             "i,noise=" + std::to_string(i * i * 7919 % 1'000'000'007) + "i " +
             std::to_string(1'700'000'000'000'000 + i * 1'000'000) + "\n";
  }
  return lines;
}

// Waits until the gateway has each of the first `count` readings of rooms() once.
bool has_rooms(const Member& gateway, std::int64_t count) {
  return eventually([&] { return gateway.sql_integer("SELECT count(*) FROM climate") == count; }) &&
         gateway.sql_integer("SELECT sum(n) FROM climate") == count * (count - 1) / 2;
}

std::string problem_codes(const Member& member) {
  const nlohmann::json status = member.get_json("/v1/status");
  std::string codes;
  for (const auto& problem : status.at("problems")) codes += problem.value("code", "") + " ";
  return codes;
}

TEST(OneProcess, StartsWithoutAnyFileAndTheCommandLineFindsIt) {
  const test::TempDir folder;
  std::filesystem::permissions(folder.file(""), std::filesystem::perms::all);
  for (const char* program : {"dunlin", "dunlin-gateway"})
    std::filesystem::copy_file(test::built_program(program), folder.file(program));
  if (::access("/etc/dunlin/gateway.toml", F_OK) == 0)
    GTEST_SKIP() << "the gateway would read /etc/dunlin/gateway.toml";
  const auto as_user = [&](std::vector<std::string> args, const std::string& output) {
    args.insert(args.begin(), {"-C", folder.file(""), "XDG_DATA_HOME=", "HOME=" + folder.file("me"),
                               "DUNLIN_HTTP__LISTEN=127.0.0.1:0"});
    if (::geteuid() == 0)
      args.insert(args.end() - 2, {"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"});
    return test::ChildProcess::Options{
        .program = "env", .args = args, .output_file = folder.file(output)};
  };
  const auto output = [&](const char* name) {
    const Result<std::string> text = read_small_file(folder.file(name));
    return text.ok() ? *text : "";
  };
  const auto start = [&](const char* log) {
    auto gateway = test::ChildProcess::start(as_user({"env", "./dunlin-gateway"}, log)).value();
    EXPECT_TRUE(eventually([&] { return output(log).find("started") != std::string::npos; }))
        << output(log);
    return gateway;
  };
  test::ChildProcess gateway = start("first.log");
  EXPECT_THAT(output("first.log"), HasSubstr("/me/.local/share/dunlin-gateway."));
  EXPECT_THAT(output("first.log"), testing::ContainsRegex("curl 'http://127.0.0.1:[0-9]+/write"));
  EXPECT_EQ(test::run_program(as_user({"./dunlin", "status"}, "status")), 0);
  EXPECT_THAT(output("status"), HasSubstr("No readings yet; nothing needs attention."));
  EXPECT_EQ(test::run_program(as_user({"./dunlin-gateway", "healthcheck"}, "health")), 0);
  EXPECT_EQ(output("health"), "store writable, no broker configured\n");
  (void)test::run_program(as_user({"./dunlin", "doctor"}, "doctor"));
  EXPECT_THAT(output("doctor"), testing::ContainsRegex("ok +broker"));
  gateway.kill(SIGTERM);
  EXPECT_EQ(gateway.wait(std::chrono::seconds(30)), 0);
  gateway = start("second.log");
  EXPECT_THAT(output("second.log"), testing::Not(HasSubstr("curl")));

  // `dunlin doctor` ignores an agent that is installed but has never run.
  std::filesystem::permissions(folder.file(""), std::filesystem::perms(0755));
  for (const std::string role : {"gateway", "agent"}) {
    const std::string file = folder.file(role + ".toml");
    std::ofstream(file) << "node.data_dir = 'me/.local/share/dunlin-" << role << "'\n";
    std::filesystem::permissions(file, std::filesystem::perms(0644));
  }
  (void)test::run_program(as_user({"./dunlin", "doctor"}, "both"));
  EXPECT_THAT(output("both"), testing::ContainsRegex("ok +program"));
  EXPECT_THAT(output("both"), testing::Not(HasSubstr("not running")));
}

TEST(OneProcess, KeepsAndPacksItsOwnReadingsAndAwaitsNobody) {
  const test::TempDir folder;
  Member gateway(folder, lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(gateway.say(rooms(0, 2000)));
  ASSERT_TRUE(has_rooms(gateway, 2000));
  EXPECT_TRUE(eventually([&] {
    return gateway.sql_integer("SELECT count(*) FROM main.history_ranges") > 0;
  })) << gateway.log();
  gateway.kill();
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(gateway.say(rooms(2000, 10)));
  DUNLIN_ASSERT_OK(gateway.reload());
  ASSERT_TRUE(gateway.say(rooms(2010, 10)));
  EXPECT_TRUE(has_rooms(gateway, 2020));
  EXPECT_EQ(gateway.sql_integer("SELECT count(DISTINCT epoch) FROM samples"), 1);

  EXPECT_EQ(problem_codes(gateway), "");
  EXPECT_EQ(gateway.get("/readyz").status, 200);
  EXPECT_THAT(gateway.get("/metrics").body, testing::Not(HasSubstr("dunlin_broker_connected")));
  const nlohmann::json nodes = gateway.get_json("/v1/nodes?node=" + gateway.node());
  for (const auto& log : nodes.at("nodes").at(0).at("logs")) EXPECT_EQ(log["unacked_entries"], 0);
  EXPECT_THAT(gateway.dunlin({"status"}).text, HasSubstr("1 device reports; nothing needs"));
  EXPECT_THAT(gateway.dunlin({"reading", "tail", "-n", "1", "--count", "1"}).text,
              HasSubstr("n=2019"));
  const std::string backup = folder.file("backup");
  const Member::Printed saved = gateway.dunlin({"snapshot", "save", backup});
  EXPECT_EQ(saved.code, 0) << saved.text;
}

// OpenSSL raises SIGPIPE when a server hangs up.
TEST(OneProcess, OnlyABrokenOutputEndsACommandWithoutAMessage) {
  const test::TempDir folder;
  Member gateway(folder, lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(gateway.say(rooms(0, 5000)));
  ASSERT_TRUE(has_rooms(gateway, 5000));
  const std::string begin = "mkfifo out; dunlin reading export climate --data-dir " +
                            gateway.data_dir() + " >out & exec 3<out; rm out; read -r <&3; ";
  EXPECT_EQ(run_shell(folder, begin + "kill -PIPE $!; wc -l <&3; wait $!"), "5000\n");
  EXPECT_EQ(run_shell(folder, begin + "exec 3<&-; wait $!"), "exit 141");
}

TEST(OneProcess, RetentionDeletesItsOldestReadingsAndCallsNoneLost) {
  const test::TempDir folder;
  Member::Options options = lone_gateway(folder);
  options.track_keys = "flush_interval = '20ms'\nmax_bytes = '64KiB'\n";
  Member gateway(folder, options);
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(gateway.say(rooms(0, 40'000)));
  EXPECT_TRUE(eventually([&] {
    return gateway.sql_integer("SELECT max(n) FROM climate") == 39'999 &&
           gateway.sql_integer("SELECT min(n) FROM climate") > 0;
  })) << gateway.log();
  EXPECT_TRUE(eventually([&] { return problem_codes(gateway).empty(); })) << problem_codes(gateway);
}

TEST(OneProcess, ReadsAnMqttInputAndShowsAFailingOneOnce) {
  DUNLIN_START_MOSQUITTO(broker);
  const test::TempDir folder;
  Member gateway(folder, lone_gateway(folder, "[[input]]\ntype = 'mqtt'\nurl = '" + broker->url() +
                                                  "'\ntopics = ['z/{room}']\nstream = 'air'\n"
                                                  "[[input]]\ntype = 'serial'\nstream = 's'\n"
                                                  "port = '/dev/none'\nformat = 'json'\n"));
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(eventually([&] {
    (void)test::run_program({.program = "mosquitto_pub",
                             .args = {"-p", std::to_string(broker->port()), "-h", "127.0.0.1", "-t",
                                      "z/hall", "-m", "{\"t\": 7}"}});
    return gateway.sql_integer("SELECT count(*) FROM air WHERE room = 'hall' AND t = 7") > 0;
  })) << gateway.log();
  EXPECT_TRUE(eventually([&] { return problem_codes(gateway) == "input_failing "; }))
      << problem_codes(gateway);
  EXPECT_GT(gateway.metric("dunlin_input_errors_total{input=\"serial\"}"), 0);
}

TEST(OneProcess, RulesAndSinksSeeItsOwnReadings) {
  const test::TempDir folder;
  const test::Webhook warm, silent;
  Member gateway(folder, lone_gateway(folder, warm.channel("warm") + silent.channel("silent") +
                                                  "[[sink]]\nname = 'days'\ntype = 'files'\n"
                                                  "interval = '1s'\nfolder = '" +
                                                  folder.file("days") + "'\n"));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_EQ(gateway.dunlin({"rule", "add", "warm", "freezer.t > -15", "--notify", "warm"}).code, 0);
  ASSERT_EQ(
      gateway.dunlin({"rule", "add", "gone", "freezer missing for 2s", "--notify", "silent"}).code,
      0);
  ASSERT_THAT(gateway.dunlin({"rule", "list"}).text, HasSubstr("waiting"));
  ASSERT_TRUE(gateway.say("freezer t=-5\n"));
  EXPECT_TRUE(eventually([&] { return warm.heard() == "warm firing on home; "; }))
      << gateway.dunlin({"rule", "list"}).text << gateway.log();
  EXPECT_TRUE(eventually([&] { return silent.heard() == "gone firing on home; "; }))
      << gateway.dunlin({"rule", "list"}).text;
  ASSERT_TRUE(gateway.say("freezer t=-20\n"));
  EXPECT_TRUE(eventually([&] { return warm.heard() == "warm firing on home; warm ok on home; "; }));
  EXPECT_TRUE(eventually([&] {
    return std::filesystem::exists(folder.file("days/stream_freezer"));
  })) << gateway.log();
}

// Gives a lone gateway readings, a table and a rule, over two runs.
void live_alone(Member& home) {
  DUNLIN_ASSERT_OK(home.start());
  ASSERT_TRUE(home.say(rooms(0, 500)));
  ASSERT_EQ(home.dunlin({"kv", "put", "owner", "ada"}).code, 0);
  ASSERT_EQ(home.dunlin({"sql", "CREATE TABLE plants(name TEXT PRIMARY KEY)"}).code, 0);
  ASSERT_EQ(home.stop(), 0);
  DUNLIN_ASSERT_OK(home.start());
  ASSERT_TRUE(home.say(rooms(500, 500)));
  ASSERT_EQ(home.dunlin({"sql", "INSERT INTO plants VALUES('fern')"}).code, 0);
  ASSERT_EQ(home.dunlin({"rule", "add", "warm", "freezer.t > -15"}).code, 0);
  ASSERT_TRUE(has_rooms(home, 1000));
}

// Checks that the fleet has all that live_alone() has written, and that it goes on.
void expect_one_fleet(Member& home, Member& second, Member& agent) {
  DUNLIN_ASSERT_OK(second.start());
  DUNLIN_ASSERT_OK(agent.start());
  EXPECT_TRUE(has_rooms(second, 1000)) << second.log();
  ASSERT_TRUE(home.say(rooms(1000, 10)));
  ASSERT_TRUE(agent.say("freezer t=-5\n"));
  for (const Member* const gateway : {&home, &second}) {
    const auto prints = [&](std::vector<std::string> args, const char* text) {
      return eventually([&] { return gateway->dunlin(args).text.find(text) != std::string::npos; });
    };
    EXPECT_TRUE(has_rooms(*gateway, 1010)) << gateway->log();
    EXPECT_TRUE(prints({"kv", "get", "owner"}, "ada")) << gateway->name();
    EXPECT_TRUE(prints({"sql", "SELECT name FROM plants"}, "fern")) << gateway->name();
    EXPECT_TRUE(eventually([&] {
      (void)agent.say("freezer t=-5\n");
      return problem_codes(*gateway) == "rule_firing ";
    })) << gateway->dunlin({"status"}).text;
  }
}

TEST(OneProcess, NamingABrokerMakesItTheGatewayOfAFleet) {
  DUNLIN_OPEN_FLEET(fleet);
  Member home(fleet.folder(), lone_gateway(fleet.folder()));
  ASSERT_NO_FATAL_FAILURE(live_alone(home));
  home.configure([&](Member::Options& options) { options.broker_url = fleet.broker().url(); });
  DUNLIN_ASSERT_OK(home.reload());
  Member& second = fleet.add_gateway();
  ASSERT_NO_FATAL_FAILURE(expect_one_fleet(home, second, fleet.add_agent("pond")));

  // A restored backup must not fork the gateway's log, and gets the later readings back.
  ASSERT_EQ(home.stop(), 0);
  const std::string backup = fleet.folder().file("backup");
  std::filesystem::copy(home.data_dir(), backup, std::filesystem::copy_options::recursive);
  DUNLIN_ASSERT_OK(home.start());
  ASSERT_TRUE(home.say(rooms(1010, 10)));
  ASSERT_TRUE(has_rooms(second, 1020));
  ASSERT_EQ(home.stop(), 0);
  home.configure([&](Member::Options& options) { options.data_dir = backup; });
  DUNLIN_ASSERT_OK(home.start());
  ASSERT_TRUE(home.say(rooms(1020, 10)));
  EXPECT_TRUE(has_rooms(second, 1030)) << second.log();
  EXPECT_TRUE(has_rooms(home, 1030)) << home.log();

  home.configure([&](Member::Options& options) { options.broker_url.clear(); });
  DUNLIN_ASSERT_OK(home.reload());
  EXPECT_THAT(problem_codes(home), HasSubstr("bad_configuration"));
}

TEST(OneProcess, AFleetWithCertificatesCertifiesItsKey) {
  if (!test::find_program("mosquitto")) GTEST_SKIP() << "mosquitto is not installed";
  const test::TempDir folder;
  Member home(folder, lone_gateway(folder));
  ASSERT_NO_FATAL_FAILURE(live_alone(home));
  const std::string id = home.node();
  const auto authority = [&](std::vector<std::string> args) {
    args.insert(args.end(), {"--dir", folder.file("fleet")});
    return test::run_program({.program = test::built_program("dunlin"), .args = args});
  };
  const std::uint16_t port = test::free_port();
  const std::string key = home.data_dir() + "/node.key";
  const auto bundle = [&](const std::string& name) { return folder.file(name + ".bundle"); };
  ASSERT_EQ(authority({"fleet", "init", "mountain", "--port", std::to_string(port)}), 0);
  EXPECT_NE(authority({"device", "add", "home", "--gateway", "--key", key}), 0);
  ASSERT_EQ(authority({"device", "add", "home", "--gateway", "--manage", "--key", key, "--out",
                       bundle("home")}),
            0);
  ASSERT_EQ(authority({"device", "add", "second", "--gateway", "--out", bundle("second")}), 0);
  ASSERT_EQ(authority({"device", "add", "pond", "--out", bundle("pond")}), 0);
  const auto broker =
      test::Mosquitto::start({.file = folder.file("fleet/broker/mosquitto.conf"), .port = port});
  DUNLIN_ASSERT_OK(broker.ok() ? Result<void>() : broker.error());
  const auto join = [&](Member::Options& options) {
    options.broker_url = (*broker)->url();
    options.node_keys = "bundle = '" + bundle(options.name) + "'\n";
  };
  Member second(folder, {.name = "second", .gateway = true}), agent(folder, {.name = "pond"});
  for (Member* const member : {&home, &second, &agent}) member->configure(join);
  DUNLIN_ASSERT_OK(home.reload());
  EXPECT_EQ(home.node(), id);
  expect_one_fleet(home, second, agent);
}

TEST(OneProcess, MissesTheStreamOfAnInputThatHasNeverDelivered) {
  const test::TempDir folder;
  Member gateway(folder, lone_gateway(folder,
                                      "[[input]]\ntype = 'serial'\nport = '/no/port'\n"
                                      "stream = 'meter'\n"));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_EQ(gateway.dunlin({"rule", "add", "gone", "meter missing for 1s"}).code, 0);
  EXPECT_TRUE(eventually([&] {
    return gateway.dunlin({"rule", "list", "-o", "csv"}).text.find("firing,1,home") !=
           std::string::npos;
  })) << gateway.dunlin({"rule", "list"}).text;
}

}  // namespace
}  // namespace dunlin
