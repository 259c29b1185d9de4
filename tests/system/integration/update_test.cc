// Updates an agent that runs from an archive, with real programs and a mosquitto with ACLs.
//
// check: medium
// check: long -- SideBySide.ReturnsFrom* SideBySide.ADownloadBeyond* SideBySide.TheAdvised*
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <filesystem>
#include <fstream>

#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

class SideBySide : public ::testing::Test {
 protected:
  void SetUp() override {
    Result<test::Fleet::Secured> secured = test::Fleet::secure();
    if (!secured.ok() && std::getenv("CI") == nullptr) GTEST_SKIP() << secured.error().message();
    authority_ = secured->folder->file("fleet");
    fleet_.emplace(*std::move(secured));
    desk_ = &fleet_->add_gateway({.name = "desk", .manages = true, .cells = {"office"}});
    // The device hears only this gateway, which must get each release from the other one.
    gateway_ = &fleet_->add_gateway({.name = "near", .manages = true, .cells = {"north"}});
    DUNLIN_ASSERT_OK(fleet_->start());
    agent_ = &fleet_->add_agent(
        "shed", {.cells = {"north"}, .more = "[[input]]\ntype = 'host'\ninterval = '100ms'\n"});
    DUNLIN_ASSERT_OK(host::run({{"tar", "-xf", pack("first"), "-C", folder_.file("")}}));
    start();
    ASSERT_TRUE(test::eventually([&] { return readings() > 0; })) << agent_->log();
  }

  void start(std::vector<std::string> environment = {}) {
    process_ = test::ChildProcess::start({.program = folder_.file("dunlin/bin/dunlin-agent"),
                                          .args = {"run", "--config", agent_->config()},
                                          .env = std::move(environment),
                                          .output_file = fleet_->folder().file("shed.log")})
                   .value();
  }

  // Makes an archive like `./package`, but with this machine's libraries. The shell runs
  // `fault` before it starts the agent.
  std::string pack(const std::string& name, const std::string& fault = "") {
    std::ifstream maps("/proc/self/maps");
    std::string loader;
    while (maps >> loader && loader.find("/ld-linux") == std::string::npos) {
    }
    const Result<std::string> packed =
        host::run({{"sh", "-ec", R"(
mkdir -p "$0/dunlin/bin" && cd "$0/dunlin" && mkdir -p a/bin a/libexec a/lib/dunlin
cp "$1/dunlin-agent" bin && ln -s a current && cp "$3" a/libexec/dunlin-agent
cp "$2/dunlin-agent" "$2/dunlin-updater" a/lib/dunlin
strip a/lib/dunlin/* && echo "$0" >>a/lib/dunlin/dunlin-agent
cp "$1/start" a/bin/dunlin-updater && cp "$1/start" a/bin/dunlin-agent
sed -i "1a $4 #" a/bin/dunlin-agent
echo archive/test >a/target && "$2/dunlin-agent" version | cut -d' ' -f2 >a/version
tar -cf "$0.tar" -C "$0" dunlin)",
                    folder_.file(name), std::string(DUNLIN_SOURCE_DIR) + "/packaging/archive",
                    std::filesystem::path(test::built_program("dunlin-agent")).parent_path(),
                    loader, fault}});
    EXPECT_TRUE(packed.ok()) << packed.error().message();
    return folder_.file(name + ".tar");
  }

  // Starts a rollout, and returns its id.
  std::string roll_out(const std::string& archive, const std::string& rollback_after = "5m",
                       const std::string& healthy_for = "1s") {
    const test::Member::Printed printed = desk_->dunlin(
        {"rollout", "start", archive, "--cell", "north", "--dir", authority_, "--healthy-for",
         healthy_for, "--rollback-after", rollback_after, "--from", folder_.file("first.tar")});
    EXPECT_EQ(printed.code, 0) << printed.text;
    return printed.text.substr(8, 14);
  }
  // Waits until the gateway has a report of the device whose state and detail match a pattern.
  testing::AssertionResult reports(const std::string& rollout, const std::string& pattern) const {
    const std::string query = "SELECT count(*) FROM \"stream_@reports\" WHERE subject = '" +
                              rollout + "' AND state || ': ' || detail GLOB '" + pattern + "'";
    if (test::after_replication([&] { return gateway_->sql_integer(query) > 0; }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << "no " << pattern << agent_->log() << gateway_->log();
  }
  std::int64_t readings() const {
    return gateway_->sql_integer("SELECT count(*) FROM stream_host");
  }
  // Checks that the first process still runs, has become the agent of a slot, and samples.
  testing::AssertionResult samples_in(const std::string& slot) {
    const std::string arguments = "/proc/" + std::to_string(process_.pid()) + "/cmdline";
    const std::string program = "/" + slot + "/lib/dunlin/dunlin-agent";
    const bool runs = test::eventually(
        [&] { return host::read_file(arguments).value().find(program) != std::string::npos; });
    const std::int64_t before = readings();
    if (runs && test::after_replication([&] { return readings() > before + 3; }) &&
        std::filesystem::read_symlink(folder_.file("dunlin/current")) == slot)
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << agent_->log();
  }

  test::TempDir folder_;
  std::string authority_;
  std::optional<test::Fleet> fleet_;
  test::Member *desk_ = nullptr, *gateway_ = nullptr, *agent_ = nullptr;
  test::ChildProcess process_;
};

TEST_F(SideBySide, KeepsGoodVersionsAndDownloadsOnlyPatches) {
  for (const char* slot : {"b", "a"}) {
    const std::string rollout = roll_out(pack(std::string("into-") + slot));
    EXPECT_TRUE(reports(rollout, "downloading: ???? bytes"));
    ASSERT_TRUE(reports(rollout, "kept*"));
    ASSERT_TRUE(samples_in(slot));
    EXPECT_THAT(gateway_->dunlin({"rollout", "list", rollout, "-o", "csv"}).text,
                testing::HasSubstr("shed,kept"));
  }
  EXPECT_EQ(gateway_->dunlin({"command", "run", "shed", "restart"}).code, 0) << agent_->log();
  EXPECT_TRUE(samples_in("a"));
}

TEST_F(SideBySide, ReturnsFromAnAgentThatCrashesHangsOrIsCutOff) {
  const std::pair<const char*, const char*> faults[] = {
      {"kill -SEGV $$", "ended by signal 11"},
      {"kill -STOP $$", "within 4 s: Dunlin crashed or hung"},
      {"export DUNLIN_BROKER__URL=mqtts://127.0.0.1:1", "within 4 s: *"}};
  int count = 0;
  for (const auto& [fault, reason] : faults) {
    const std::string rollout = roll_out(pack(std::to_string(++count), fault), "4s");
    ASSERT_TRUE(reports(rollout, std::string("failed: *") + reason + "*"));
    ASSERT_TRUE(samples_in("a"));
  }
}

TEST_F(SideBySide, ReturnsAfterAPowerCutDuringTheTrial) {
  const std::string rollout = roll_out(pack("slow"), "2h", "1h");
  ASSERT_TRUE(test::after_replication([&] { return agent_->events("started").size() > 1; }));
  process_.kill(SIGKILL);
  process_.wait(std::chrono::seconds(20));
  ASSERT_TRUE(test::eventually([&] { return agent_->command({"healthcheck"}).code != 0; }));
  start();
  EXPECT_TRUE(reports(rollout, "failed: the device restarted during the trial*"));
  EXPECT_TRUE(samples_in("a"));
}

TEST_F(SideBySide, ADownloadBeyondTheBudgetWaitsForConsent) {
  process_.kill(SIGKILL);
  process_.wait(std::chrono::seconds(20));
  ASSERT_TRUE(test::eventually([&] { return agent_->command({"healthcheck"}).code != 0; }));
  start({"DUNLIN_LINK__BUDGET=500kB/month"});
  DUNLIN_ASSERT_OK(host::run({{"sh", "-ec", "mkdir -p $0; head -c 600000 /dev/urandom >$0/noise",
                               folder_.file("large/dunlin/a")}}));
  desk_ = gateway_;  // spares the wait for a transfer between the gateways
  const std::string rollout = roll_out(pack("large"));
  ASSERT_TRUE(reports(rollout, "over_budget: the download needs about ?????? bytes*"));
  std::string said;
  ASSERT_TRUE(test::eventually([&] {
    said = gateway_->dunlin({"rollout", "list", rollout, "-o", "csv"}).text;
    return said.find(" allow ") != said.npos;
  }));
  EXPECT_THAT(said, testing::HasSubstr("shed,waiting"));
  const std::size_t size = said.find(" allow ") + 7;
  const std::string needed = said.substr(size, said.find('`', size) - size);
  EXPECT_EQ(gateway_->dunlin({"command", "run", "shed", "allow", needed}).code, 0);
  EXPECT_TRUE(reports(rollout, "kept*"));
}

TEST_F(SideBySide, TheAdvisedCommandsEndTheProblemsOfRollouts) {
  desk_ = gateway_;
  const auto shows = [&](const std::string& text, bool wanted) {
    return test::after_replication([&] {
      return (gateway_->get("/v1/status").body.find(text) != std::string::npos) == wanted;
    });
  };
  roll_out(pack("bad", "kill -SEGV $$"));
  ASSERT_TRUE(shows("has stopped: the update failed on 1 of 1 device", true));
  EXPECT_EQ(gateway_->get_json("/v1/status")["problems"].dump().find("update_failed"),
            std::string::npos);
  process_.kill(SIGSTOP);
  const std::string rollout = roll_out(pack("good"));
  gateway_->dunlin({"rollout", "pause", rollout});
  ASSERT_TRUE(shows("`dunlin rollout resume " + rollout + "`", true));
  process_.kill(SIGCONT);
  gateway_->dunlin({"rollout", "resume", rollout});
  EXPECT_TRUE(reports(rollout, "kept*"));
  EXPECT_TRUE(shows("update_failed", false) && shows("\"rollout_", false));
}

TEST_F(SideBySide, RefusesTheReleaseOfAnotherFleet) {
  authority_ = folder_.file("other");
  ASSERT_EQ(desk_->run("dunlin", {"fleet", "init", "default", "--dir", authority_}).code, 0);
  EXPECT_TRUE(reports(roll_out(pack("foreign")), "failed: *signed in another fleet"));
  EXPECT_FALSE(std::filesystem::exists(folder_.file("dunlin/b")));
  EXPECT_EQ(agent_->events("started").size(), 1U);
}

}  // namespace
}  // namespace dunlin
