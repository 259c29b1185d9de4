#include "common/node/quotas.h"

#include <gtest/gtest.h>

namespace dunlin::node {
namespace {

TEST(Quotas, UnusedDaysAddUpForTwoWeeks) {
  Quotas quotas;
  const auto flood_after = [&](int days, std::uint64_t bytes_per_day = 100) {
    quotas.drain(bytes_per_day, std::chrono::days(days));
    int bytes = 0;
    for (; bytes < 10'000 && quotas.admits({{}, "flood"}); ++bytes) quotas.charge({{}, "flood"}, 1);
    return bytes;
  };
  EXPECT_EQ(flood_after(0), 1400) << "a new writer may bring a backlog";
  EXPECT_TRUE(quotas.admits({{}, "house"}));
  EXPECT_EQ(flood_after(1), 100);
  EXPECT_EQ(flood_after(-1000), 0);
  EXPECT_EQ(flood_after(3), 300);
  EXPECT_EQ(flood_after(365), 1400);
  EXPECT_EQ(flood_after(0, 150), 700) << "a higher quota counts at once";
}

}  // namespace
}  // namespace dunlin::node
