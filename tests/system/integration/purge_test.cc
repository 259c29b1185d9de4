// A purge frees the room of deleted readings on every gateway, and nothing brings them back.
//
// check: medium
#include <gmock/gmock.h>

#include <filesystem>

#include "tests/support/corrections.h"
#include "tests/support/eventually.h"

namespace dunlin::test {
namespace {

constexpr std::int64_t kPurgeStart = 1'780'272'000'000'000;  // 2026-06-01

// Writes readings that do not compress well, and waits until the gateway has them.
void write_noise(const Member& agent, const Member& gateway, const std::string& stream, int count) {
  std::string lines;
  const std::int64_t before = gateway.readings();
  std::uint64_t noise = 1;
  for (int n = 0; n < count; ++n) {
    lines += stream + " n=" + std::to_string(n) + "i,noise=\"";
    for (int i = 0; i < 20; ++i) lines += std::to_string(noise = noise * 6364136223846793005 + 1);
    lines += "\" " + std::to_string(kPurgeStart + before + n) + "\n";
  }
  ASSERT_TRUE(agent.say(lines));
  ASSERT_TRUE(eventually([&] { return gateway.readings() == before + count; }));
}

// Returns whether the 4,000 purged readings have left history and the log.
bool is_purged(const Member& gateway) {
  return gateway.readings() == 400 &&
         gateway.sql_integer("SELECT sum(readings) FROM segments") < 900 &&
         gateway.sql_integer("SELECT count(*) FROM history_series WHERE stream = 'bad'") == 0;
}

// Returns the sum of one number over all logs of /v1/nodes.
std::int64_t sum_over_logs(const nlohmann::json& json, const std::string& key) {
  std::int64_t sum =
      json.contains(key) && json.contains("track") ? json[key].get<std::int64_t>() : 0;
  for (const nlohmann::json& each : json)
    sum += each.is_structured() ? sum_over_logs(each, key) : 0;
  return sum;
}

TEST(Purge, FreesTheDiskOfEveryGatewayForGood) {
  DUNLIN_OPEN_FLEET(fleet);
  // A size limit must not take the readings before a purged range for outdated ones.
  Member& first = fleet.add_gateway({.name = "first", .storage_keys = "max_bytes = \"1GB\"\n"});
  Member& second = fleet.add_gateway({.name = "second"});
  Member& agent = fleet.add_agent("north");
  DUNLIN_ASSERT_OK(fleet.start());
  write_noise(agent, first, "good", 200);
  write_noise(agent, first, "bad", 4000);
  write_noise(agent, first, "good", 200);
  ASSERT_EQ(fleet.converge(), "");
  ASSERT_EQ(agent.stop(), 0);
  ASSERT_EQ(second.stop(), 0);
  const std::uintmax_t size = std::filesystem::file_size(second.database());

  purge(first, correct(first, R"({"action":"delete","streams":["bad"]})"));
  ASSERT_TRUE(eventually([&] { return is_purged(first); }, std::chrono::seconds(90)))
      << first.log();

  // The second gateway comes back with the readings, and a third one joins.
  ASSERT_EQ(first.stop(), 0);
  DUNLIN_ASSERT_OK(second.start());
  DUNLIN_ASSERT_OK(first.start());
  ASSERT_TRUE(eventually([&] { return is_purged(second); }, std::chrono::seconds(90)))
      << second.log();
  Member& third = fleet.add_gateway({.name = "third"});
  DUNLIN_ASSERT_OK(third.start());
  const auto is_complete = [&] {
    const nlohmann::json nodes = third.get_json("/v1/nodes");
    return third.readings() == 400 && sum_over_logs(nodes, "missing_entries") == 0;
  };
  EXPECT_TRUE(eventually(is_complete, std::chrono::seconds(90))) << third.get("/v1/nodes").body;
  for (const Member* const gateway : {&first, &second, &third}) {
    EXPECT_EQ(gateway->readings(), 400);
    EXPECT_TRUE(is_purged(*gateway));
    EXPECT_EQ(sum_over_logs(gateway->get_json("/v1/nodes"), "lost_entries"), 0);
  }
  EXPECT_TRUE(eventually([&] { return second.metric("dunlin_compaction_pending") == 0; },
                         std::chrono::seconds(60)));
  ASSERT_EQ(second.stop(), 0);
  EXPECT_LT(std::filesystem::file_size(second.database()) + 500'000, size);
}

}  // namespace
}  // namespace dunlin::test
