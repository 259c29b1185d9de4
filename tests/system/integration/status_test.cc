// Everything that needs a person appears in `dunlin status`, at the gateway and on the device.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <csignal>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

bool status_says(const test::Member& member, const std::string& text, bool wanted = true) {
  return test::eventually(
      [&] { return (member.dunlin({"status"}).text.find(text) != std::string::npos) == wanted; });
}

TEST(Status, ListsAlarmsRefusedSettingsAndFailingInputs) {
  DUNLIN_OPEN_FLEET(fleet);
  const test::Desk desk(fleet);
  test::Member& pond = fleet.add_agent(
      "pond", {.more = "[[input]]\ntype = 'csv'\nid = 'logger'\nfile = '/no/such.csv'\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"rule", "add", "warm", "freezer.t > -15"}));
  ASSERT_TRUE(desk.does({"setting", "set", "pond", "log.level=loud", "--force"}));
  for (const test::Member* const member : {&desk.gateway, &pond})
    ASSERT_TRUE(status_says(*member, "has refused its new settings"));
  ASSERT_TRUE(pond.say("freezer t=-9\n"));
  for (const test::Member* const member : {&desk.gateway, &pond}) {
    EXPECT_TRUE(status_says(*member, "The rule warm fires"));
    EXPECT_TRUE(status_says(*member, "The input logger (csv) fails: "));
    EXPECT_TRUE(status_says(*member, "/no/such.csv"));
  }
  for (const std::string& listing :
       {desk.gateway.dunlin({"stream", "list"}).text, desk.gateway.get("/v1/nodes").body,
        desk.gateway.get("/metrics").body, pond.dunlin({"reading", "tail", "--count", "1"}).text,
        pond.dunlin({"sql", "SELECT * FROM latest('*')"}).text})
    EXPECT_THAT(listing, testing::Not(testing::HasSubstr("@reports")));

  ASSERT_TRUE(pond.say("freezer t=-20\n"));
  ASSERT_TRUE(desk.does({"setting", "set", "pond", "log.level="}));
  for (const test::Member* const member : {&desk.gateway, &pond}) {
    EXPECT_TRUE(status_says(*member, "The rule warm fires", false));
    EXPECT_TRUE(status_says(*member, "has refused", false));
  }

  pond.configure([](test::Member::Options& options) { options.more += "colour = 1\n"; });
  pond.process().kill(SIGHUP);
  EXPECT_TRUE(status_says(desk.gateway, "The configuration has errors"));
}

}  // namespace
}  // namespace dunlin
