#include "agent/http/backlog.h"

#include <gtest/gtest.h>

namespace dunlin::agent {
namespace {

constexpr double kMuchRoom = 1e9;

// Returns a merged segment with a reading of ten bytes in each second of an hour.
storage::StoredSpan hour_segment(std::int64_t hour) {
  const UtcMicros first = hour * 3600'000'000;
  return {0, 1, 720, 36'000, 3600, first, first + 3599'000'000};
}

TEST(FillRate, IsUnknownUntilSegmentsWereMergedAndSpanSomeTime) {
  FillRate rate;
  for (UtcMicros minute = 30; minute > 0; --minute)
    rate.add({0, 1, 1, 200, 1, minute * 60'000'000, minute * 60'000'000}, 0);
  EXPECT_EQ(rate.bytes_per_second(kMuchRoom), std::nullopt);
  FillRate burst;
  burst.add({0, 1, 1, 10'010, 1001, 0, 10'000'000}, 0);
  EXPECT_EQ(burst.bytes_per_second(kMuchRoom), std::nullopt);
  EXPECT_EQ(burst.bytes_per_second(100'000), 1000);
}

TEST(FillRate, LeavesOutSignaturesAndTheTimeInWhichTheDeviceWasOff) {
  FillRate rate;
  const UtcMicros restart = hour_segment(1000).time_min;
  rate.add({0, 1, 1, 230, 5, restart, restart + 4'000'000}, 0);
  std::int64_t hour = 100;
  while (rate.needs_more()) rate.add(hour_segment(hour--), 0);
  EXPECT_GT(hour, 70);
  EXPECT_NEAR(rate.bytes_per_second(kMuchRoom).value_or(0), 10, 0.1);
}

TEST(FillRate, TakesLargeBatchesThatWereNeverMerged) {
  FillRate rate;
  rate.add({0, 1, 1, 5005, 1001, 0, 1000'000'000}, 0);
  EXPECT_EQ(rate.bytes_per_second(kMuchRoom), 5);
}

TEST(FillRate, ComparesNoTimesOfDifferentBoots) {
  FillRate rate;
  for (std::int64_t boot = 3; boot > 0; --boot) rate.add(hour_segment(0), boot);
  EXPECT_NEAR(rate.bytes_per_second(kMuchRoom).value_or(0), 10, 0.1);
}

}  // namespace
}  // namespace dunlin::agent
