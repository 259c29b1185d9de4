#include "common/formats/time_format.h"

#include <gtest/gtest.h>

#include "common/base/time/time_parser.h"

namespace dunlin::formats {
namespace {

std::int64_t parsed(const char* format, const char* text) {
  const auto time = TimeFormat::from(format).value().parse(text);
  EXPECT_TRUE(time.ok()) << format << " " << text;
  return time.ok() ? time.value() : -1;
}

TEST(TimeFormat, NumbersAreExact) {
  EXPECT_EQ(parsed("unix", "1700000000.123456"), 1'700'000'000'123'456);
  EXPECT_EQ(parsed("unix", "-0.0000015"), -2);
  EXPECT_EQ(parsed("unix_ms", "1700000000123"), 1'700'000'000'123'000);
  EXPECT_EQ(parsed("unix_us", "5"), 5);
  EXPECT_EQ(parsed("unix_ns", "1700000000123456789"), 1'700'000'000'123'456);
  EXPECT_EQ(parsed("unix_ns", "-1"), -1);
}

TEST(TimeFormat, ParsesIso8601) {
  constexpr std::int64_t kBase = 1'767'225'600'000'000;  // 2026-01-01T00:00:00Z
  EXPECT_EQ(parsed("iso8601", "2026-01-01T00:00:00Z"), kBase);
  EXPECT_EQ(parsed("iso8601", "2026-01-01"), kBase);
  EXPECT_EQ(parsed("iso8601", "2026-01-01 00:00:01.5"), kBase + 1'500'000);
  EXPECT_EQ(parsed("iso8601", "2026-01-01T01:00+01:00"), kBase);
  EXPECT_EQ(parsed("iso8601", "2025-12-31T19:00:00-0500"), kBase);
  EXPECT_EQ(parsed("iso8601", "2004-02-28 00:59:16.02785"), 1'077'929'956'027'850);
  EXPECT_EQ(parsed("iso8601", "1969-12-31T23:59:59.123456789Z"), -876'544);
}

TEST(TimeFormat, InfersTheUnitFromTheMagnitude) {
  EXPECT_EQ(parsed("auto", "1700000000"), 1'700'000'000'000'000);
  EXPECT_EQ(parsed("auto", "1700000000.25"), 1'700'000'000'250'000);
  EXPECT_EQ(parsed("auto", "1700000000250"), 1'700'000'000'250'000);
  EXPECT_EQ(parsed("auto", "1700000000250001"), 1'700'000'000'250'001);
  EXPECT_EQ(parsed("auto", "1700000000250001999"), 1'700'000'000'250'001);
  EXPECT_EQ(parsed("auto", "2026-01-01T00:00:00Z"), 1'767'225'600'000'000);
}

TEST(TimeFormat, HoursAndDaysMayHaveOneDigit) {
  EXPECT_EQ(parsed("auto", "2026-1-1 0:00:00"), 1'767'225'600'000'000);
  EXPECT_EQ(parsed("iso8601", "2026/01/01 1:00 +01:00"), 1'767'225'600'000'000);
  EXPECT_EQ(parsed("%F %T", "2026-01-01 0:00:00"), 1'767'225'600'000'000);
}

TEST(TimeFormat, DigitsMayBeADate) {
  EXPECT_EQ(parsed("auto", "20260101"), 1'767'225'600'000'000);
  EXPECT_EQ(parsed("auto", "202601010000"), 1'767'225'600'000'000);
  EXPECT_EQ(parsed("auto", "20260101000001"), 1'767'225'601'000'000);
  EXPECT_EQ(parsed("auto", "20261301"), 20'261'301'000'000);  // no month 13
}

TEST(TimeFormat, ADayMayEndAt24) {
  EXPECT_EQ(parsed("auto", "2025-12-31 24:00"), 1'767'225'600'000'000);
  EXPECT_EQ(parsed("%d.%m.%Y %H:%M", "31.12.2025 24:00"), 1'767'225'600'000'000);
  EXPECT_FALSE(TimeFormat::from("auto").value().parse("2025-12-31 24:01").ok());
}

TEST(TimeFormat, TimesWithoutAnOffsetUseTheConfiguredZone) {
  const auto berlin =
      TimeFormat::from("auto", TimeZone::from("CET-1CEST,M3.5.0,M10.5.0/3").value()).value();
  constexpr std::int64_t kTwice = 1'729'989'000'000'000;  // 2024-10-27T00:30:00Z
  constexpr std::int64_t kHour = 3'600'000'000;
  EXPECT_EQ(berlin.parse("2024-10-27 02:30").value(), kTwice);
  std::optional<Duration> repeats_after;
  EXPECT_EQ(berlin.parse(" 2024-10-27 02:30 ", &repeats_after).value(), kTwice);
  EXPECT_EQ(repeats_after, Duration(kHour));
  EXPECT_EQ(berlin.parse("2024-10-27 02:30 UTC").value(), kTwice + 2 * kHour);
}

TEST(TimeFormat, ParsesTimesByAPattern) {
  EXPECT_EQ(parsed("%Y-%m-%d %H:%M:%S", "2026-01-01 00:00:00.25"), 1'767'225'600'250'000);
  EXPECT_EQ(parsed("%d/%b/%y %I:%M %p", "01/Jan/26 12:30 PM"), 1'767'270'600'000'000);
  EXPECT_EQ(parsed("%F %T %z", "2026-01-01 01:00:00 +01:00"), 1'767'225'600'000'000);
  EXPECT_EQ(parsed("%Y-%j %H:%M%z", "2024-366 00:30+0200"), 1'735'597'800'000'000);
  EXPECT_EQ(parsed("%T %Y-%j", "10:00:00.5 2026-100"), 1'775'815'200'500'000);
  EXPECT_FALSE(TimeParser::with_pattern("%Y %j %m", TimeZone()));
  EXPECT_EQ(parsed("%Y %j 100%%", "2026 32 100%"), 1'769'904'000'000'000);
}

TEST(TimeFormat, RefusesTimesThatDoNotMatchTheFormat) {
  const auto refused = [](const char* format, const char* text) {
    return !TimeFormat::from(format).value().parse(text).ok();
  };
  for (const char* text :
       {"", "2026", "2026-13-01", "2026-02-30", "2026-01-01T25:00:00", "2026-01-01T00:00:00.",
        "2026-01-01T00:00:00Zx", "2026-01-01T00:00:00+1", "0000-01-01", "9223372036854775807"}) {
    EXPECT_TRUE(refused("iso8601", text)) << text;
  }
  EXPECT_TRUE(refused("unix", "nan"));
  EXPECT_TRUE(refused("unix", "9223372036854775807"));
  EXPECT_TRUE(refused("unix_us", "9223372036854775807"));
  EXPECT_TRUE(refused("%H:%M", "5:x"));
  EXPECT_TRUE(refused("%Y %j", "2026 366"));
}

TEST(TimeFormat, ReadsTheSpellingsThatCctzLacks) {
  constexpr std::int64_t kNewYear = 1'767'225'600'000'000;
  EXPECT_EQ(parsed("auto", "2026-01-01 00:00:00,5"), kNewYear + 500'000);
  EXPECT_EQ(parsed("%d %b, %Y %T", "1 January, 2026 00:00:00,5"), kNewYear + 500'000);
  EXPECT_EQ(parsed("%F %T %z", "2026-01-01 00:00:00 gmt"), kNewYear);
  EXPECT_EQ(parsed("auto", "202512312400"), kNewYear);
  EXPECT_EQ(parsed("auto", "2025-12-31T24:00:00+01:00"), kNewYear - 3'600'000'000);
  EXPECT_EQ(parsed("%Y %j %H%M", "2025 365 2400"), kNewYear);
  EXPECT_EQ(parsed("%j/%y", "001/26"), kNewYear);
  const TimeFormat format = TimeFormat::from("iso8601").value();
  for (const std::string& text : std::vector<std::string>{
           "2026-01-01 10:3", "2026-01-01 10:30:1", "2025-12-31 24:00:01", "2026-01-01T",
           "26-01-01", "-026-01-01", std::string("2026-01-01") + '\0'})
    EXPECT_FALSE(format.parse(text).ok()) << text;
  EXPECT_FALSE(TimeFormat::from("%d.%m.%Y").value().parse("01.02.26").ok());
}

TEST(TimeFormat, UnknownFormatsAreRefused) {
  for (const char* text : {"", "unix_s", "ISO", "%Q", "%Y-%"}) {
    EXPECT_FALSE(TimeFormat::from(text).ok()) << text;
  }
}

}  // namespace
}  // namespace dunlin::formats
