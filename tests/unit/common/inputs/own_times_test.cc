// Which time a reading gets if the settings name neither its member nor its zone.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <ctime>

#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

// NOLINTBEGIN(concurrency-mt-unsafe): no other thread runs while the zone changes
class OwnTimes : public ::testing::Test {
 protected:
  struct Sink : test::FakeSink {
    void ask_for_zone() override { asked = true; }
    bool asked = false;
  };
  static constexpr char kChicago[] = "CST6CDT,M3.2.0,M11.1.0";
  static constexpr char kHttp[] = "type = 'http'\nlisten = '127.0.0.1:1'\n";

  OwnTimes() {
    if (const char* const zone = std::getenv("TZ")) zone_ = zone;
    move_to("UTC0");
  }
  ~OwnTimes() override {
    zone_ ? ::setenv("TZ", zone_->c_str(), 1) : ::unsetenv("TZ");
    ::tzset();
  }
  static void move_to(const char* zone) { ::setenv("TZ", zone, 1); }

  // Returns the reading of a message that arrives at 1700000000, 2023-11-14T22:13:20Z, with its
  // time in seconds.
  static std::string stored(const std::string& message, const char* keys = "") {
    Sink sink;
    const test::MadeInput made = test::make_input(std::string(kHttp) + keys);
    EXPECT_EQ(made.errors, std::vector<std::string>());
    EXPECT_TRUE(made.input->take_sample({message, ""}, sink).ok());
    std::string line = sink.lines().at(0);
    line.erase(0, line.find(' ') + 1).erase(10, 6);
    return line + (sink.asked ? " (asks)" : "") + (sink.reports().empty() ? "" : " (reports)");
  }

  std::optional<std::string> zone_;
};
// NOLINTEND(concurrency-mt-unsafe)

TEST_F(OwnTimes, AMessageKeepsATimeThatStatesItsZone) {
  for (const char* const zone : {"UTC0", kChicago}) {
    move_to(zone);
    for (const std::string time :
         {R"("time": "2023-11-14T20:00:00Z")", R"("Time": "2023-11-14T21:00:00+01:00")",
          R"("timestamp": "2023-11-14 20:00 UTC")", R"("time": 1699992000000)"})
      EXPECT_EQ(stored("{" + time + R"(, "t": 1})"), "1699992000 t=1") << time;
  }
}

TEST_F(OwnTimes, OtherMembersOfThatNameStayFields) {
  for (const std::string time : {"12", "1400000000", R"("soon")", R"("2023-11-14 20:00")",
                                 R"("1970-01-01T00:00:09Z")", R"("2000-02-03T00:00:00Z")"})
    EXPECT_THAT(stored(R"({"time": )" + time + R"(, "t": 1})"),
                testing::MatchesRegex("1700000000 time=.* t=1"));
}

TEST_F(OwnTimes, TheSettingsCanRefuseTheTime) {
  for (const char* const keys : {"time = ''", "ignore = ['time']", "fields.time = 'since'"})
    EXPECT_THAT(stored(R"({"time": "2023-11-14T20:00:00Z", "t": 1})", keys),
                testing::StartsWith("1700000000 "));
}

TEST_F(OwnTimes, ANamedTimeOfAClockThatRunsSince2000IsNotSet) {
  EXPECT_THAT(stored(R"({"at": "2000-02-03T00:00:00Z", "t": 1})", "time = 'at'"),
              testing::StartsWith("1700000000 t=1 device_time="));
}

TEST_F(OwnTimes, OutsideUtcALocalTimeGivesWayToTheArrival) {
  const std::string message = R"({"time": "2023-11-14 14:00", "t": 1})";
  EXPECT_EQ(stored(message, "time = 'time'"), "1699970400 t=1");
  for (const char* const zone : {kChicago, "GMT0BST,M3.5.0/1,M10.5.0"}) {
    move_to(zone);
    EXPECT_EQ(stored(message), "1700000000 time='2023-11-14 14:00' t=1 (asks)");
    const std::string arrival = "1700000000 t=1 device_time=1699970400000000 (asks)";
    EXPECT_EQ(stored(message, "time = 'time'"), arrival);
    EXPECT_EQ(stored("time,t\n2023-11-14 14:00,1", "format = 'csv'\nheader = true\ntime = 'time'"),
              arrival);
    EXPECT_EQ(stored("2023-11-14 14:00 1", "format = 'regex'\npattern = '(?P<time>.*) (?P<t>.)'"),
              arrival);
    EXPECT_EQ(stored(message, "timezone = '-06:00'"), "1699992000 t=1");
  }
}

TEST_F(OwnTimes, OutsideUtcANameOrAPatternMaySayUtc) {
  move_to(kChicago);
  EXPECT_EQ(stored("dateutc=2023-11-14+20:00:00&t=1", "format = 'form'"), "1699992000 t=1");
  EXPECT_EQ(
      stored(R"({"at": "14.11.23 20Z", "t": 1})", "time = 'at'\ntime_format = '%d.%m.%y %HZ'"),
      "1699992000 t=1");
  EXPECT_EQ(stored(R"({"Time": "2023-11-14T14:00:00", "t": 1})"), "1700000000 t=1");
}

TEST_F(OwnTimes, OutsideUtcAFileWaitsForItsZone) {
  move_to(kChicago);
  const test::TempDir dir;
  for (const std::string& file :
       {dir.write("a.csv", "time,t\n2023-11-14 14:00,1\n"), dir.file("*.csv")}) {
    const std::string keys = "type = 'csv'\ntime = 'time'\nfile = '" + file + "'\n";
    Sink sink;
    const Result<void> waited = test::make_input(keys).input->run(sink, {});
    ASSERT_FALSE(waited.ok());
    EXPECT_EQ(waited.error().reason, kNeedsZone);
    ASSERT_TRUE(test::make_input(keys + "timezone = '-06:00'").input->run(sink, {}).ok());
    EXPECT_THAT(sink.lines(), testing::ElementsAre("csv 1699992000000000 t=1"));
  }
}

}  // namespace
}  // namespace dunlin::inputs
