// The desk learns why a device was away, with real programs.
//
// check: medium
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <fstream>

#include "common/base/os/files.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

using testing::HasSubstr;

class Absence : public ::testing::Test {
 protected:
  void SetUp() override {
    DUNLIN_ASSERT_OK(fleet_.start());
    ASSERT_TRUE(desk_.sees({"device", "list", "shed"}, ",up,"));
    ASSERT_TRUE(has("/v1/timeline", "appeared"));
  }

  testing::AssertionResult has(const std::string& path, const std::string& text,
                               bool wanted = true) const {
    std::string body;
    if (test::after_replication([&] {
          return ((body = desk_.gateway.get(path).body).find(text) != body.npos) == wanted;
        }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << text << " in " << body << shed_.log();
  }
  void crash(int signal) {
    shed_.process().kill(signal);
    shed_.process().wait(std::chrono::seconds(20));
  }
  // Makes the next start look like one after a boot.
  void change_boot_id() const {
    const std::string path = shed_.data_dir() + "/last-run";
    std::string record = read_small_file(path).value();
    record.at(record.find("boot=") + 5) = 'x';
    DUNLIN_ASSERT_OK(overwrite_small_file(path, record));
  }

  test::Fleet fleet_{test::Fleet::secure().value()};
  test::Desk desk_{fleet_};
  test::Member& shed_ = fleet_.add_agent("shed", {.environment = {"ASAN_OPTIONS=handle_segv=0"}});
};

TEST_F(Absence, ACleanStopDiffersFromALostLinkAlsoAfterARestartOfTheGateway) {
  shed_.stop();
  EXPECT_TRUE(has("/v1/status", "Dunlin was stopped"));
  EXPECT_TRUE(has("/v1/timeline", "Dunlin was stopped"));
  desk_.gateway.stop();
  DUNLIN_ASSERT_OK(desk_.gateway.start());
  EXPECT_TRUE(has("/v1/status", "Dunlin was stopped"));
  EXPECT_TRUE(desk_.sees({"device", "list", "stopped"}, "shed,"));

  change_boot_id();
  DUNLIN_ASSERT_OK(shed_.start());
  EXPECT_TRUE(has("/v1/timeline", "\"rebooted\""));
  shed_.kill();
  EXPECT_TRUE(has("/v1/status", "lost its link"));
  change_boot_id();
  DUNLIN_ASSERT_OK(shed_.start());
  EXPECT_TRUE(has("/v1/timeline", "it lost power"));
  EXPECT_TRUE(has("/v1/timeline", "\"crashed\"", false));
}

TEST_F(Absence, AGatewayNamesNoCauseForAStopThatItHasMissed) {
  desk_.gateway.stop();
  shed_.stop();
  DUNLIN_ASSERT_OK(desk_.gateway.start());
  EXPECT_TRUE(has("/v1/status", "The device is offline.\""));
  EXPECT_THAT(desk_.gateway.get("/v1/timeline").body, testing::Not(HasSubstr("lost its link")));
}

TEST_F(Absence, ABadConfigurationIsReportedWhenTheDeviceReturns) {
  for (const auto& [mistake, said] :
       {std::pair{"[manage]\nenabeld = true", "enabeld"}, std::pair{"[log", "shed.toml:"}}) {
    shed_.stop();
    std::ofstream(shed_.config(), std::ios::app) << "\n" << mistake << "\n";
    ASSERT_EQ(shed_.command({"run"}).code, 2);
    shed_.configure([](test::Member::Options&) {});  // writes the good file again
    DUNLIN_ASSERT_OK(shed_.start());
    EXPECT_TRUE(has("/v1/timeline?limit=3&text=could+not+start", said));
  }
  EXPECT_TRUE(has("/v1/timeline", "\"misconfigured\""));
}

TEST_F(Absence, ADeviceThatWouldNotStartAgainRefusesToRestart) {
  std::ofstream(shed_.config(), std::ios::app) << "\n[manage]\nenabeld = true\n";
  for (const char* const command : {"restart", "reboot"})
    EXPECT_THAT(desk_.gateway.dunlin({"command", "run", "shed", command}).text,
                HasSubstr("enabeld"));
  EXPECT_EQ(shed_.events("started").size(), 1U);
}

TEST_F(Absence, AnOutageIsReportedAlthoughTheDeviceWasRestartedMeanwhile) {
  shed_.stop();
  ASSERT_TRUE(has("/v1/timeline", "\"offline\""));
  shed_.configure(
      [](auto& options) { options.environment = {"DUNLIN_BROKER__URL=mqtts://127.0.0.1:1"}; });
  DUNLIN_ASSERT_OK(shed_.start());
  ASSERT_TRUE(test::after_replication([&] {
    return read_small_file(shed_.data_dir() + "/last-run")->find("outage=\n") == std::string::npos;
  }));
  shed_.kill();
  shed_.configure([](auto& options) { options.environment = {}; });
  DUNLIN_ASSERT_OK(shed_.start());
  EXPECT_TRUE(has("/v1/timeline", "could not reach the broker"));
}

TEST_F(Absence, RepeatedCrashesAreAProblemAndTheLogSurvivesThem) {
  ASSERT_EQ(desk_.gateway.dunlin({"command", "run", "shed", "last-words"}).code, 1);
  crash(SIGSEGV);
  DUNLIN_ASSERT_OK(shed_.start());
  EXPECT_TRUE(has("/v1/timeline", "signal 11"));
  ASSERT_TRUE(desk_.does({"device", "log", "shed"}));
  EXPECT_THAT(desk_.gateway.dunlin({"device", "log", "shed"}).text,
              HasSubstr("this device has only the commands"));
  crash(SIGKILL);
  DUNLIN_ASSERT_OK(shed_.start());
  EXPECT_TRUE(has("/v1/timeline", "lack of memory"));
  EXPECT_TRUE(has("/v1/status", "crashing", false));
  crash(SIGABRT);
  DUNLIN_ASSERT_OK(shed_.start());
  EXPECT_TRUE(has("/v1/status", "crashed 3 times"));
  EXPECT_TRUE(desk_.does({"command", "run", "shed", "restart"}));
  EXPECT_TRUE(has("/v1/status", "crashing", false));
}

}  // namespace
}  // namespace dunlin
