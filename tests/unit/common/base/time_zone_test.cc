#include "common/base/time_zone.h"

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

// A version 2 TZif file with two transitions and a rule for later years.
std::string tz_file() {
  const auto number = [](std::int64_t value, int bytes) {
    std::string out;
    for (int i = bytes - 1; i >= 0; --i) out += static_cast<char>(value >> (8 * i));
    return out;
  };
  const std::string header =
      "TZif2" + std::string(15, '\0') + number(0, 4) + number(0, 4) + number(0, 4);
  return header + number(0, 4) + number(1, 4) + number(1, 4) + std::string(7, '\0') + header +
         number(2, 4) + number(2, 4) + number(1, 4) + number(1000, 8) + number(2000, 8) +
         std::string("\1\0", 2) + number(60, 4) + std::string(2, '\0') + number(120, 4) +
         std::string(2, '\0') + std::string(1, '\0') + "\nXXX-3\n";
}

TEST(TimeZone, ParsesZoneFilesAndRefusesTruncatedOnes) {
  const std::string file = tz_file();
  const auto zone = TimeZone::parse(as_bytes(file));
  ASSERT_TRUE(zone.ok());
  EXPECT_EQ(zone->to_utc(-1'000'000), -1'000'060);
  EXPECT_EQ(zone->to_utc(10'000'000), 10'000'000 - 3 * kHour);
  for (std::size_t n = 0; n < file.size(); ++n) {
    EXPECT_FALSE(TimeZone::parse(as_bytes(file).first(n)).ok()) << n;
  }
}

TEST(TimeZone, FindsTheSystemsZonesByName) {
  if (!std::filesystem::exists("/usr/share/zoneinfo/Europe/Berlin")) {
    GTEST_SKIP() << "tzdata is not installed";
  }
  const TimeZone berlin = TimeZone::from("Europe/Berlin").value();
  EXPECT_EQ(offset(berlin, kWinter), kHour);
  EXPECT_EQ(offset(berlin, kSummer), 2 * kHour);
  EXPECT_EQ(offset(berlin, kSummer + 50LL * 365 * 86400), 2 * kHour);
  EXPECT_EQ(TimeZone::from("Europe/Atlantis").error().code, Errc::not_found);
}

TEST(TimeZone, RefusesInvalidNames) {
  for (const char* name : {"", "/etc/passwd", "../../../etc/passwd", "+1x", "UTC+", "CET,M3", "a b",
                           "CET-1CEST,M13.1.0,M1.1.0", "+200"}) {
    EXPECT_FALSE(TimeZone::from(name).ok()) << name;
  }
}

}  // namespace
}  // namespace dunlin
