// Many tagged sensors behind one agent, with real programs. A plain SQLite table has the answers.
//
// check: medium -- Series.APacked*
#include <gtest/gtest.h>

#include "common/base/random.h"
#include "common/storage/sqlite.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

using test::Member;

// Returns readings of 40 rooms as line protocol, and adds them to the table `air`. Some come late
// or twice, and some lack a field or a tag.
std::string readings_of_rooms(storage::Connection& plain, std::int64_t first, std::int64_t last) {
  Random random(static_cast<std::uint64_t>(first));
  std::string lines, values;
  for (std::int64_t tick = first; tick <= last; ++tick) {
    for (int number = 0; number < 40; ++number) {
      const std::int64_t seconds = 1'700'000'000 + 60 * tick - (random.below(9) == 0 ? 600 : 0);
      const std::string room = "room" + std::to_string(number),
                        time = std::to_string(seconds) + "000000";
      const std::string t = std::to_string(random.below(500)), h = std::to_string(random.below(99));
      const bool has_floor = random.below(50) != 0, has_h = random.below(10) != 0;
      lines += "air,room=" + room + (has_floor ? ",floor=1" : "") + " t=" + t + "i" +
               (has_h ? ",h=" + h + "i " : " ") + time + "\n";
      values += ",(" + time + ",'" + room + "'," + (has_floor ? "'1'," : "NULL,") + t + "," +
                (has_h ? h : "NULL") + ")";
    }
  }
  EXPECT_TRUE(plain.execute(("INSERT INTO air VALUES " + values.substr(1)).c_str()).ok());
  return lines;
}

// Returns the first question that the member answers differently, or "".
std::string wrong_answer(const Member& member, storage::Connection& plain) {
  const std::string sums = "count(*) || ' ' || sum(t * (time / 1000000 % 1009)) || ' ' || sum(h)";
  const std::pair<std::string, std::string> questions[] = {
      {"SELECT " + sums + " FROM air", ""},
      {"SELECT " + sums + " FROM air WHERE room = 'room7' AND floor = '1'", ""},
      {"SELECT " + sums +
           " FROM (SELECT time, CAST(t AS INTEGER) AS t, CAST(h AS INTEGER) AS h FROM air('1h', "
           "'max'))",
       "SELECT " + sums +
           " FROM (SELECT time / 3600000000 * 3600000000 AS time, max(t) AS t, max(h) AS h"
           " FROM air GROUP BY 1, room, floor)"},
      {"SELECT count(*) || ' ' || sum(time) FROM air('latest')",
       "SELECT count(*) || ' ' || sum(time) FROM (SELECT max(time) AS time FROM air GROUP BY room, "
       "floor)"}};
  for (const auto& [ours, theirs] : questions) {
    const std::vector<SqlValues> wanted{{*plain.query_text(theirs.empty() ? ours : theirs)}};
    if (member.sql(ours).rows != wanted) return ours;
  }
  return "";
}

TEST(Series, APackedGatewaySurvivesKillsAndFillsANewOne) {
  DUNLIN_FLEET(fleet);
  storage::Connection plain = *storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE);
  DUNLIN_ASSERT_OK(plain.execute("CREATE TABLE air(time, room, floor, t, h)"));
  Member& gateway = fleet.add_gateway({.manages = true});
  Member& agent = fleet.add_agent("house");
  DUNLIN_ASSERT_OK(fleet.start());
  const auto count = [&](const std::string& rows) {
    return gateway.sql_integer("SELECT count(*) FROM " + rows);
  };
  ASSERT_TRUE(agent.say(readings_of_rooms(plain, 1, 500)));
  ASSERT_TRUE(test::after_replication([&] { return gateway.readings() == 20'000; }));
  EXPECT_EQ(wrong_answer(gateway, plain), "");
  EXPECT_EQ(wrong_answer(agent, plain), "");
  EXPECT_NE(
      agent.dunlin({"reading", "append", "air", "room=room7", "t=1"}).text.find("room is a tag"),
      std::string::npos);

  // The series are the first thing that compaction writes.
  ASSERT_TRUE(test::eventually([&] { return count("history_series") > 0; }));
  gateway.kill();
  EXPECT_EQ(wrong_answer(gateway, plain), "");
  ASSERT_TRUE(agent.say(readings_of_rooms(plain, 501, 600)));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(test::after_replication([&] { return gateway.readings() == 24'000; }));
  ASSERT_TRUE(
      test::eventually([&] { return count("segments WHERE readings > 0 AND compacted = 0") == 0; },
                       std::chrono::minutes(2)));
  EXPECT_EQ(wrong_answer(gateway, plain), "");

  ASSERT_EQ(agent.stop(), 0);
  Member& second = fleet.add_gateway({.name = "second"});
  DUNLIN_ASSERT_OK(second.start());
  ASSERT_TRUE(test::after_replication([&] { return second.readings() == 24'000; }));
  EXPECT_EQ(wrong_answer(second, plain), "");
  EXPECT_EQ(second.sql_integer("SELECT count(*) FROM quarantine"), 0);
}

// Returns the output of a shell command.
std::string output_of(const std::string& command) {
  std::string text;
  std::FILE* const pipe = ::popen(command.c_str(), "r");
  for (int c = 0; pipe != nullptr && (c = std::fgetc(pipe)) != EOF;) text += static_cast<char>(c);
  EXPECT_TRUE(pipe != nullptr && ::pclose(pipe) == 0) << command;
  return text;
}

// Four TelosB motes come as a CSV file, and the 50 motes of the Intel lab as line protocol. awk
// computes the right answers from the same files.
TEST(Series, RealMotesBehindOneAgentStayApart) {
  const char* const data = std::getenv("DUNLIN_DATA");
  if (data == nullptr) GTEST_SKIP() << "DUNLIN_DATA does not point to a folder of data sets";
  const std::string telosb =
      "gzip -dc '" + std::string(data) + "/telosb_multihop/multihop.csv.gz' | awk -F, ";
  const std::string intel = "gzip -dc '" + std::string(data) +
                            "/intel_lab/intelTemperatureTrain.csv.gz' | tr -d '\\r' | awk -F, ";
  DUNLIN_FLEET(fleet);
  const std::string file = fleet.folder().file("motes.csv");
  output_of(telosb + R"('{print (NR == 1 ? "time" : 1700000000 + 5 * $1) "," $0}' > )" + file);
  Member& gateway = fleet.add_gateway();
  Member& agent = fleet.add_agent(
      "lab", {.more = "[[input]]\ntype = \"csv\"\nstream = \"telosb\"\nfile = \"" + file +
                      "\"\ntime = \"time\"\ntags = [\"mote_id\", \"indoor\"]\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(agent.say(output_of(intel + R"('{for (i = 1; i <= NF; i++)
      print "intel,mote=" NR " temperature=" $i, 1700000000 + 1800 * i}')")));
  ASSERT_TRUE(test::after_replication([&] { return gateway.readings() == 18'760 + 50 * 144; }));
  const auto expect_means = [&] {
    const auto means = [&](const std::string& tag, const std::string& stream) {
      std::string text;
      for (const auto& row :
           gateway
               .sql("SELECT printf('%s %.3f', " + tag + ", temperature + 1e-7) FROM " + stream +
                    "('all') ORDER BY CAST(" + tag + " AS INTEGER)")
               .rows)
        text += std::get<std::string>(row[0]) + "\n";
      return text;
    };
    EXPECT_EQ(means("mote_id", "telosb"), output_of(telosb + R"('NR > 1 {sum[$2] += $5; n[$2]++}
        END {for (m = 1; m <= 4; m++) printf "%d %.3f\n", m, sum[m] / n[m] + 1e-7}')"));
    EXPECT_EQ(means("mote", "intel"), output_of(intel + R"('{sum = 0
        for (i = 1; i <= NF; i++) sum += $i; printf "%d %.3f\n", NR, sum / NF + 1e-7}')"));
  };
  expect_means();
  ASSERT_TRUE(test::eventually(
      [&] {
        return gateway.sql_integer("SELECT sum(readings) FROM history_ranges") ==
               gateway.readings();
      },
      std::chrono::minutes(2)));
  expect_means();
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM latest('*', 'temperature')"), 54);
}

}  // namespace
}  // namespace dunlin
