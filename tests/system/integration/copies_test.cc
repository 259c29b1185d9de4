// Copies of an agent's card run beside their original, on one broker.
#include <gtest/gtest.h>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

void copy_card_of(const test::Member& original, const test::Member& copy) {
  std::filesystem::create_directories(copy.data_dir());
  for (const auto& file : std::filesystem::directory_iterator(original.data_dir())) {
    if (file.is_regular_file()) std::filesystem::copy(file, copy.data_dir());
  }
}

bool status_mentions(const test::Member& gateway, const std::string& words) {
  return test::eventually(
      [&] { return gateway.get("/v1/status").body.find(words) != std::string::npos; });
}

TEST(Copies, NeverMixWithTheOriginalAndDeliverItsUnsentReadingsOnce) {
  DUNLIN_OPEN_FLEET(fleet);
  test::Member& gateway = fleet.add_gateway();
  test::Member& barn = fleet.add_agent("barn");
  test::Member& house = fleet.add_agent("house");
  DUNLIN_ASSERT_OK(barn.start());
  ASSERT_TRUE(barn.say("climate t=4i 1700000000000000\n"));
  ASSERT_TRUE(test::eventually([&] { return barn.readings() == 1; }));
  barn.stop();
  copy_card_of(barn, house);
  DUNLIN_ASSERT_OK(gateway.start());
  DUNLIN_ASSERT_OK(house.start());
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(barn.node()) == 1; })) << house.log();

  DUNLIN_ASSERT_OK(barn.start());
  ASSERT_TRUE(barn.say("climate t=5i 1700000010000000\ntank litres=7i 1700000010000000\n"));
  ASSERT_TRUE(house.say("climate t=21i 1700000010000000\nboiler bar=2i 1700000010000000\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings() == 5; }));
  const query::Table all = gateway.sql(
      "SELECT group_concat(line, ', ') FROM (SELECT printf('%s %s %d', device, stream, value) AS "
      "line"
      " FROM samples ORDER BY 1)");
  EXPECT_EQ(std::get<std::string>(all.rows.at(0).at(0)),
            "barn climate 4, barn climate 5, barn tank 7, house boiler 2, house climate 21");
  EXPECT_TRUE(house.events("broker_lost").empty());
  EXPECT_TRUE(status_mentions(gateway, "copy of the data of barn"));
}

TEST(Copies, AreReportedIfNothingTellsThemApart) {
  DUNLIN_OPEN_FLEET(fleet);
  test::Member& gateway = fleet.add_gateway();
  test::Member& barn = fleet.add_agent("barn");
  DUNLIN_ASSERT_OK(fleet.start());
  barn.stop();
  copy_card_of(barn, fleet.add_agent("twin", {.environment = {"DUNLIN_NODE__NAME=barn"}}));
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_TRUE(status_mentions(gateway, "Two machines use"));
}

}  // namespace
}  // namespace dunlin
