// Gateways copy the readings that the signed logs no longer have.
//
// check: medium -- HistoryCopy.*
#include <gmock/gmock.h>

#include <filesystem>

#include "common/storage/sqlite.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin::test {
namespace {

// Writes readings that do not compress well.
bool say_noise(const Member& agent, int first, int count) {
  std::string lines;
  auto noise = static_cast<std::uint64_t>(first);
  for (int n = first; n < first + count; ++n) {
    lines += "air n=" + std::to_string(n) + "i,noise=\"";
    for (int i = 0; i < 20; ++i) lines += std::to_string(noise = noise * 6364136223846793005 + 1);
    lines += "\" " + std::to_string(1'780'272'000'000'000 + n) + "\n";
  }
  return agent.say(lines);
}

TEST(Truncation, LetsARestoredCardRepeatNothingOrWarn) {
  using testing::HasSubstr;
  constexpr std::chrono::minutes kLong(2);
  DUNLIN_FLEET(fleet);
  Member& gateway = fleet.add_gateway({.name = "first", .manages = true});
  Member& agent = fleet.add_agent("north");
  fleet.broker().kill();
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(say_noise(agent, 0, 50));
  ASSERT_TRUE(eventually([&] { return agent.readings() == 50; }));
  ASSERT_EQ(agent.stop(), 0);
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(say_noise(agent, 50, 50));
  ASSERT_TRUE(eventually([&] { return agent.readings() == 100; }));
  ASSERT_EQ(agent.stop(), 0);
  const std::string card = fleet.folder().file("card.db");
  std::filesystem::copy_file(agent.database(), card);
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(eventually([&] { return gateway.readings() == 100; }, kLong));
  ASSERT_TRUE(say_noise(agent, 100, 4900));
  const auto is_truncated = [&] {
    return gateway.readings() == 5000 &&
           gateway.sql_integer("SELECT sum(readings) FROM segments") < 2500;
  };
  ASSERT_TRUE(eventually(is_truncated, kLong)) << gateway.log();
  ASSERT_EQ(agent.stop(), 0);
  std::filesystem::copy_file(card, agent.database(),
                             std::filesystem::copy_options::overwrite_existing);
  DUNLIN_ASSERT_OK(agent.start());
  const auto is_exact = [&] {
    return agent.log().find("this database has 0 other entries") != std::string::npos;
  };
  ASSERT_TRUE(eventually(is_exact, kLong)) << agent.log();
  ASSERT_TRUE(say_noise(agent, 5000, 1));
  ASSERT_TRUE(eventually([&] { return gateway.readings() == 5001; }, kLong));

  // Without the start of the gateway's track 0, the card cannot tell what the gateway has.
  ASSERT_EQ(agent.stop(), 0);
  DUNLIN_ASSERT_OK(
      storage::Connection::open(gateway.database(), SQLITE_OPEN_READWRITE)
          .value()
          .execute(
              "PRAGMA busy_timeout = 60000; DELETE FROM segments WHERE first = 1 AND log IN"
              " (SELECT id FROM logs JOIN nodes USING(node) WHERE track = 0 AND name = 'north')"));
  std::filesystem::rename(card, agent.database());
  DUNLIN_ASSERT_OK(agent.start());

  const auto complains = [&] {
    return gateway.get("/v1/status").body.find("readings_repeated") != std::string::npos;
  };
  ASSERT_TRUE(eventually(complains, kLong)) << agent.log();
  const auto sql = [&](const char* text) { return gateway.dunlin({"sql", text}).text; };
  EXPECT_THAT(sql("SELECT count(*) FROM air"), HasSubstr("twice"));
  EXPECT_THAT(sql("SELECT n FROM air('1d', 'count')"), HasSubstr("twice"));
  EXPECT_THAT(
      sql("SELECT count(*) FROM air WHERE time > (SELECT max(last) FROM \"stream_@repeats\")"),
      testing::Not(HasSubstr("twice")));
  EXPECT_THAT(sql("DELETE FROM \"stream_@repeats\" WHERE time > 0"), HasSubstr("undo"));
  EXPECT_TRUE(eventually([&] { return !complains(); }, kLong));
}

TEST(HistoryCopy, FillsNewGatewaysOnlyFromOneThatManages) {
  constexpr std::chrono::minutes kLong(2);
  DUNLIN_FLEET(fleet);
  Member& first = fleet.add_gateway({.name = "first", .manages = true});
  Member& agent = fleet.add_agent("north");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(say_noise(agent, 0, 100));
  ASSERT_TRUE(eventually([&] { return first.readings() == 100; }));
  ASSERT_EQ(agent.stop(), 0);
  const std::string card = fleet.folder().file("card.db");
  std::filesystem::copy_file(agent.database(), card);
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(say_noise(agent, 100, 4900));
  const auto is_truncated = [&] {
    return first.readings() == 5000 &&
           first.sql_integer("SELECT sum(readings) FROM segments") < 2500;
  };
  ASSERT_TRUE(eventually(is_truncated, kLong)) << first.log();
  EXPECT_THAT(first.dunlin({"node", "export", fleet.folder().file("stick")}).text,
              testing::HasSubstr("The file lacks"));

  // A restored card writes other entries with numbers that the gateway has truncated.
  ASSERT_EQ(agent.stop(), 0);
  ASSERT_EQ(first.stop(), 0);
  std::filesystem::rename(card, agent.database());
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_TRUE(say_noise(agent, 5000, 100));
  ASSERT_TRUE(eventually([&] { return agent.readings() == 200; }));
  DUNLIN_ASSERT_OK(first.start());
  ASSERT_TRUE(eventually(
      [&] { return first.sql_integer("SELECT count(DISTINCT n) FROM stream_air") == 5100; },
      kLong));
  ASSERT_EQ(agent.stop(), 0);

  const auto lags = [](const Member& gateway) {
    const nlohmann::json all = gateway.get_json("/v1/nodes").flatten();
    for (const auto& each : all.items()) {
      if (each.key().ends_with("/missing_entries") && each.value() != 0) return true;
    }
    return false;
  };
  const auto agrees = [&](const Member& gateway) {
    return !lags(gateway) && gateway.readings() == first.readings();
  };
  Member& second = fleet.add_gateway({.name = "second"});
  DUNLIN_ASSERT_OK(second.start());
  ASSERT_TRUE(eventually([&] { return agrees(second); }, kLong)) << second.log();
  EXPECT_TRUE(second.samples() == first.samples());

  ASSERT_EQ(first.stop(), 0);
  Member& third = fleet.add_gateway({.name = "third"});
  DUNLIN_ASSERT_OK(third.start());
  const auto complains = [&] {
    return third.get("/v1/status").body.find("gateway_missing") != std::string::npos;
  };
  ASSERT_TRUE(eventually([&] { return complains() && lags(third); }, kLong)) << third.log();
  EXPECT_THAT(third.dunlin({"sql", "SELECT count(*) FROM stream_air"}).text,
              testing::HasSubstr("lacks"));
  DUNLIN_ASSERT_OK(first.start());
  EXPECT_TRUE(eventually([&] { return agrees(third) && !complains(); }, kLong)) << third.log();
}

}  // namespace
}  // namespace dunlin::test
