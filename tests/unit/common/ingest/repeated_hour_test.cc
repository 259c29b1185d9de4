#include "common/ingest/repeated_hour.h"

#include <gtest/gtest.h>

#include <sstream>

#include "common/base/time/wall_clock.h"
#include "common/formats/time_format.h"

namespace dunlin::ingest {
namespace {

using namespace formats;

// Takes local times such as "a02:10@01:11": the sensor, its time, and perhaps the arrival in UTC.
// Returns the times in UTC.
std::string resolved_times(const std::string& readings) {
  const TimeFormat berlin =
      TimeFormat::from("auto", TimeZone::from("CET-1CEST,M3.5.0,M10.5.0/3").value()).value();
  const std::string day = "2024-10-27 ";
  RepeatedHour hour;
  std::string out;
  std::istringstream words(readings);
  for (std::string word; words >> word;) {
    const std::size_t at = word.find('@');
    Reading reading{.stream = "plugs"};
    reading.add_tag("plug", word.substr(0, 1));
    reading.time_us = berlin.parse(day + word.substr(1, at - 1), &reading.repeats_after).value();
    hour.resolve(reading,
                 at == word.npos ? std::nullopt : TimeParser().parse(day + word.substr(at + 1)));
    out += (out.empty() ? "" : " ") + utc_text(*reading.time_us).substr(11, 5);
  }
  return out;
}

TEST(RepeatedHour, EachSeriesFollowsItsOwnOrder) {
  EXPECT_EQ(resolved_times("a02:10 b02:10 a02:40 b02:40 a02:10 b02:10 a02:40"),
            "00:10 00:10 00:40 00:40 01:10 01:10 01:40");
  EXPECT_EQ(resolved_times("a01:00 a02:00 a02:00 a03:00"), "23:00 00:00 01:00 02:00");
  EXPECT_EQ(resolved_times("a01:00:01 a02:00:01 a02:00:02"), "23:00 00:00 01:00");
  EXPECT_EQ(resolved_times("a03:10 a02:40 a02:10 a02:40 a02:10 a01:40"),
            "02:10 01:40 01:10 00:40 00:10 23:40");
}

TEST(RepeatedHour, EqualOrSwappedTimesDoNotStartTheSecondHour) {
  EXPECT_EQ(resolved_times("a01:50 a02:00 a02:00 a02:10:05 a02:10:02"),
            "23:50 00:00 00:00 00:10 00:10");
  EXPECT_EQ(resolved_times("a01:00 a01:00 a02:00 a02:00 a02:00 a02:00"),
            "23:00 23:00 00:00 00:00 01:00 01:00");
  EXPECT_EQ(resolved_times("a02:30:00.1 a02:30:00.2 a02:10:00.2"), "00:30 00:30 01:10");
}

TEST(RepeatedHour, TheClockDecidesExceptInABacklog) {
  EXPECT_EQ(resolved_times("a02:10@01:20"), "01:10") << "after a restart";
  EXPECT_EQ(resolved_times("a02:10@00:10 a02:40@01:40"), "00:10 01:40");
  EXPECT_EQ(resolved_times("a01:40@01:11 a02:10@01:11 a02:40@01:11 a02:10@01:11"),
            "23:40 00:10 00:40 01:10");
}

}  // namespace
}  // namespace dunlin::ingest
