// A device on a small budget sends summaries, and the operator fetches its raw readings.
//
// check: medium
#include <gmock/gmock.h>

#include <filesystem>

#include "common/base/random.h"
#include "common/base/time/wall_clock.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

using test::after_replication;
using test::Member;
using testing::HasSubstr;
using testing::Not;

// Returns readings whose `n` counts from `first`, and that take about 60 bytes each on the link.
std::string noisy_lines(int first, int count) {
  Random random(static_cast<std::uint64_t>(first));
  std::string lines;
  for (int n = first; n < first + count; ++n) {
    lines += "air n=" + std::to_string(n) + "i";
    for (const char field : std::string_view("abcdefgh"))
      lines += std::string(",") + field + "=" + std::to_string(random.below(1ULL << 60)) + "i";
    lines += "\n";
  }
  return lines;
}

TEST(Withheld, SummariesAnswerUntilTheOperatorFetchesTheReadings) {
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  Member& gateway = desk.gateway;
  // The spare bytes depend on the days that are left, so the month has just begun.
  const int day = std::min(std::stoi(utc_text(utc_now()).substr(8, 2)), 28);
  Member& pump = fleet.add_agent(
      "pump",
      {.more = "[link]\nbudget = '500kB/month'\nbilling_day = " + std::to_string(day) + "\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  std::int64_t written = 0;
  const auto raw = [&] { return gateway.sql_integer("SELECT count(*) FROM air"); };
  const auto totals_are_exact = [&] {
    return gateway.sql_integer("SELECT CAST(sum(n) AS INT) FROM air('1h', 'sum')") ==
               written * (written - 1) / 2 &&
           gateway.sql_integer("SELECT sum(count) FROM series('air', 'n', '1h')") == written;
  };
  const auto write = [&](int count) {
    ASSERT_TRUE(pump.say(noisy_lines(static_cast<int>(written), count)));
    written += count;
    ASSERT_TRUE(test::eventually([&] {
      return pump.sql_integer("SELECT sum(count) FROM series('air', 'n', '1h')") == written;
    }));
    ASSERT_TRUE(desk.does({"command", "run", "pump", "flush"}));
    ASSERT_TRUE(after_replication(totals_are_exact)) << pump.log() << gateway.log();
  };
  const auto fetch = [&](const std::string& option) {
    return gateway.dunlin({"reading", "fetch", "pump", "--from", "1h", "--yes", option});
  };
  write(300);
  write(300);
  ASSERT_LT(raw(), written);
  const std::string used = "uses summaries of pump", lacks = "lacks withheld readings of pump";
  EXPECT_THAT(gateway.get("/v1/series?stream=air").body, HasSubstr(used));
  EXPECT_THAT(gateway.get("/query?db=any&q=SELECT+count(n)+FROM+air").body,
              testing::AllOf(Not(HasSubstr(used)), HasSubstr(",600]")));
  EXPECT_THAT(gateway.dunlin({"sql", "SELECT avg(n) FROM air"}).text, HasSubstr(lacks));
  EXPECT_THAT(gateway.dunlin({"reading", "export", "air"}).text, HasSubstr(lacks));
  EXPECT_THAT(gateway.dunlin({"fleet", "gaps"}).text, HasSubstr("No entries are missing"));

  // The budget can spare these readings.
  const Member::Printed small = fetch("--timeout=1min");
  ASSERT_EQ(small.code, 0) << small.text << pump.log();
  EXPECT_THAT(small.text, HasSubstr("costs about"));
  EXPECT_EQ(raw(), written);
  EXPECT_TRUE(totals_are_exact());
  EXPECT_THAT(gateway.get("/v1/series?stream=air").body, Not(HasSubstr(used)));

  write(7000);
  const Member::Printed refused = fetch("--timeout=1min");
  EXPECT_EQ(refused.code, 1);
  EXPECT_THAT(refused.text, HasSubstr("--exceed-budget"));
  EXPECT_EQ(raw(), 600);
  const Member::Printed large = fetch("--exceed-budget");
  ASSERT_EQ(large.code, 0) << large.text << pump.log();
  EXPECT_EQ(raw(), written);
  EXPECT_TRUE(totals_are_exact());

  // An unmetered link needs no fetch.
  EXPECT_THAT(gateway.dunlin({"command", "run", "pump", "allow", "1MB"}).text,
              HasSubstr("budget is 1"));
  write(100);
  ASSERT_EQ(pump.dunlin({"node", "unmetered", "1h"}).code, 0);
  EXPECT_TRUE(after_replication([&] { return raw() == written; })) << pump.log();
  EXPECT_THAT(gateway.dunlin({"command", "run", "pump", "unmetered", "0"}).text,
              HasSubstr("no longer unmetered"));

  const std::string saved = fleet.folder().file("saved");
  ASSERT_EQ(pump.dunlin({"snapshot", "save", saved}).code, 0);
  pump.kill();
  std::filesystem::remove_all(pump.data_dir());
  EXPECT_THAT(pump.dunlin({"snapshot", "restore", saved}).text, HasSubstr("budget"));
}

}  // namespace
}  // namespace dunlin
