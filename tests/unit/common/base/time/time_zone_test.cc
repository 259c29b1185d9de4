#include "common/base/time/time_zone.h"

#include <gtest/gtest.h>

#include <filesystem>

namespace dunlin {
namespace {

constexpr std::int64_t kHour = 3600;
constexpr std::int64_t kSummer = 1'720'000'000;  // 2024-07-03T09:46:40Z
constexpr std::int64_t kWinter = 1'704'103'200;  // 2024-01-01T10:00:00Z

std::int64_t offset(const TimeZone& zone, std::int64_t utc) {
  // The computed UTC offset is exact except close to a clock change.
  return utc - zone.to_utc(utc);
}

TEST(TimeZone, FixedOffsetsCountEast) {
  const auto of = [](const char* name) { return offset(TimeZone::from(name).value(), kWinter); };
  EXPECT_EQ(of("UTC"), 0);
  EXPECT_EQ(of("+01:00"), kHour);
  EXPECT_EQ(of("-0330"), -kHour * 7 / 2);
  EXPECT_EQ(of("UTC+2"), 2 * kHour);
  EXPECT_EQ(of("GMT-5"), -5 * kHour);
}

TEST(TimeZone, FollowsPosixRules) {
  const TimeZone berlin = TimeZone::from("CET-1CEST,M3.5.0,M10.5.0/3").value();
  EXPECT_EQ(offset(berlin, kWinter), kHour);
  EXPECT_EQ(offset(berlin, kSummer), 2 * kHour);
  const TimeZone sydney = TimeZone::from("AEST-10AEDT,M10.1.0,M4.1.0/3").value();
  EXPECT_EQ(offset(sydney, kWinter), 11 * kHour);
  EXPECT_EQ(offset(sydney, kSummer), 10 * kHour);
  const TimeZone by_days = TimeZone::from("<-03>3<-02>,J60/0,300/-1:30").value();
  EXPECT_EQ(offset(by_days, kWinter), -3 * kHour);
  EXPECT_EQ(offset(by_days, kSummer), -2 * kHour);
}

TEST(TimeZone, ReadsATimeInTheSkippedHourAsStandardTime) {
  const TimeZone berlin = TimeZone::from("CET-1CEST,M3.5.0,M10.5.0/3").value();
  constexpr std::int64_t kLocal = 1'711'852'200;  // 2024-03-31 02:30
  EXPECT_EQ(berlin.to_utc(kLocal), kLocal - kHour);
}

TEST(TimeZone, FindsTheSystemsZonesByName) {
  if (!std::filesystem::exists("/usr/share/zoneinfo/Europe/Berlin")) {
    GTEST_SKIP() << "tzdata is not installed";
  }
  const TimeZone berlin = TimeZone::from("Europe/Berlin").value();
  EXPECT_EQ(offset(berlin, kWinter), kHour);
  EXPECT_EQ(offset(berlin, kSummer), 2 * kHour);
  EXPECT_EQ(offset(berlin, kSummer + 50LL * 365 * 86400), 2 * kHour);
  for (const char* name : {"Europe/Atlantis", "Europe", "leapseconds"})
    EXPECT_EQ(TimeZone::from(name).error().code, Errc::not_found) << name;
}

TEST(TimeZone, APosixRuleAgreesWithTheDatabase) {
  if (!std::filesystem::exists("/usr/share/zoneinfo/Europe/Berlin")) {
    GTEST_SKIP() << "tzdata is not installed";
  }
  for (const auto& [name, rule] :
       {std::pair{"Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3"},
        {"America/St_Johns", "NST3:30NDT,M3.2.0,M11.1.0"},
        {"Australia/Lord_Howe", "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0"}}) {
    const TimeZone named = TimeZone::from(name).value();
    const TimeZone posix = TimeZone::from(rule).value();
    for (std::int64_t utc = 1'330'000'200; utc < kSummer; utc += kHour / 2)
      ASSERT_EQ(named.offset_at(utc), posix.offset_at(utc)) << name << " " << utc;
  }
}

TEST(TimeZone, RefusesInvalidNames) {
  for (const char* name : {"", "/etc/passwd", "../../../etc/passwd", "+1x", "UTC+", "CET,M3", "a b",
                           "CET-1CEST,M13.1.0,M1.1.0", "+200", "file:/etc/localtime",
                           "libc:localtime", "A1B,M1.1.7,M2.1.0", "A1B,J0,J5", "+01:60"}) {
    EXPECT_FALSE(TimeZone::from(name).ok()) << name;
  }
}

}  // namespace
}  // namespace dunlin
