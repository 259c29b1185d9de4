// Sends alerts to real servers of ntfy and Alertmanager, with the channels of docs/guides/rules.md.
#include <gmock/gmock.h>

#include <regex>

#include "common/base/os/files.h"
#include "tests/support/eventually.h"
#include "tests/support/lone_gateway.h"

namespace dunlin::test {
namespace {

class AlertReceivers : public testing::Test {
 protected:
  // Returns a block of the guide, whose URL leads to this test's server.
  std::string channel_of_guide(const std::string& file) const {
    const std::string guide = read_small_file(DUNLIN_SOURCE_DIR "/docs/guides/rules.md").value();
    const std::size_t begin = guide.find("# /etc/dunlin/gateway.d/" + file);
    return std::regex_replace(guide.substr(begin, guide.find("```", begin) - begin),
                              std::regex("https?://[^/]+"), "http://" + address_);
  }
  void start_server(const std::string& program, std::vector<std::string> args, const char* health) {
    server_ = ChildProcess::start({.program = program,
                                   .args = std::move(args),
                                   .output_file = folder_.file("server.log")})
                  .value();
    ASSERT_TRUE(eventually([&] { return !get(health).empty(); }))
        << read_small_file(folder_.file("server.log")).value();
  }
  // Fires the rule for two freezers, one of which has a hostile name.
  void fire(const std::string& channel, const std::string& name) {
    gateway_.configure([&](Member::Options& options) { options.more += channel; });
    ASSERT_TRUE(gateway_.start().ok()) << gateway_.log();
    ASSERT_TRUE(gateway_.say("freezer,unit=left t=-9\nfreezer,unit=\"}]{{ü t=-8\n"));
    ASSERT_TRUE(eventually([&] { return gateway_.readings() == 2; }));
    ASSERT_EQ(gateway_.dunlin({"rule", "add", "warm", "freezer.t > -15", "--notify", name}).code,
              0);
  }
  std::string get(const std::string& path) const {
    const Result<HttpReply> reply = http_get(port_, path);
    return reply.ok() && reply->status == 200 ? reply->body : "";
  }

  const TempDir folder_;
  const std::uint16_t port_ = free_port();
  const std::string address_ = "127.0.0.1:" + std::to_string(port_);
  ChildProcess server_;
  Member gateway_{folder_, lone_gateway(folder_)};
};

TEST_F(AlertReceivers, NtfyGetsAGroupAndAnEnd) {
  if (!find_program("ntfy")) GTEST_SKIP() << "ntfy is not installed; conda-forge has it";
  ASSERT_NO_FATAL_FAILURE(start_server("ntfy", {"serve", "--listen-http", address_}, "/v1/health"));
  ASSERT_NO_FATAL_FAILURE(fire(channel_of_guide("ntfy.toml"), "phone"));
  // ntfy limits the rate of requests, so ask it only once the gateway has delivered.
  const auto delivered = [&](std::size_t alerts) {
    return eventually([&] { return gateway_.events("alert_notified").size() == alerts; });
  };
  ASSERT_TRUE(delivered(2)) << gateway_.log();
  ASSERT_TRUE(gateway_.say("freezer,unit=left t=-20\n"));
  ASSERT_TRUE(delivered(3)) << gateway_.log();
  std::vector<nlohmann::json> messages;
  std::istringstream lines(get("/freezers/json?poll=1"));
  for (std::string line; std::getline(lines, line);)
    messages.push_back(nlohmann::json::parse(line));
  ASSERT_EQ(messages.size(), 2U);
  EXPECT_EQ(messages[0]["title"], "warm is firing");
  EXPECT_EQ(messages[0]["click"], "http://" + address_ + "/#/alerts?rule=warm");
  EXPECT_EQ(messages[0]["priority"], 4);
  EXPECT_THAT(messages[0].value("message", ""),
              testing::HasSubstr("2 sensors: \"}]{{ü: freezer.t > -15, with t −8; "));
  EXPECT_EQ(messages[1]["message"], "left: freezer.t > -15, with t −20");
  EXPECT_EQ(messages[1]["tags"][0], "white_check_mark");
}

TEST_F(AlertReceivers, AlertmanagerKeepsFiringAlertsAndEndsOthers) {
  if (!find_program("prometheus-alertmanager")) GTEST_SKIP() << "Alertmanager is not installed";
  const std::string config =
      folder_.write("alertmanager.yml", "route: {receiver: none}\nreceivers: [{name: none}]\n");
  ASSERT_NO_FATAL_FAILURE(
      start_server("prometheus-alertmanager",
                   {"--config.file=" + config, "--storage.path=" + folder_.file("alertmanager"),
                    "--web.listen-address=" + address_, "--cluster.listen-address="},
                   "/-/ready"));
  const std::string channel = std::regex_replace(channel_of_guide("alertmanager.toml"),
                                                 std::regex("resend = \"1m\""), "resend = \"1s\"");
  ASSERT_NO_FATAL_FAILURE(fire(channel, "alertmanager"));
  nlohmann::json alerts;
  const auto has = [&](std::size_t count) {
    alerts = nlohmann::json::parse(get("/api/v2/alerts"), nullptr, false);
    return alerts.is_array() && alerts.size() == count;
  };
  ASSERT_TRUE(eventually([&] { return has(2); })) << gateway_.log();
  ASSERT_TRUE(gateway_.say("freezer,unit=left t=-20\n"));
  ASSERT_TRUE(eventually([&] { return has(1); })) << alerts << gateway_.log();
  EXPECT_EQ(alerts[0]["labels"]["sensor"], "\"}]{{ü");
  ASSERT_EQ(gateway_.dunlin({"rule", "ack", "warm"}).code, 0);
  for (int resends = 0; resends < 2; ++resends) {
    const nlohmann::json ends = alerts[0]["endsAt"];
    ASSERT_TRUE(eventually([&] { return has(1) && alerts[0]["endsAt"] > ends; })) << alerts;
  }
}

TEST_F(AlertReceivers, TheChannelForChatsIsValid) {
  gateway_.configure(
      [&](Member::Options& options) { options.more += channel_of_guide("chat.toml"); });
  EXPECT_TRUE(gateway_.start().ok()) << gateway_.log();
}

}  // namespace
}  // namespace dunlin::test
