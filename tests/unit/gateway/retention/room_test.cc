#include "gateway/retention/room.h"

#include <gmock/gmock.h>

namespace dunlin::gateway::retention {
namespace {

using testing::HasSubstr;
using testing::StartsWith;

class RoomTest : public testing::Test {
 protected:
  static constexpr UtcMicros kNewYear = 1'767'225'600'000'000, kDayMicros = 86'400'000'000;

  void grow(int hours, std::uint64_t bytes_each) {
    for (int i = 0; i < hours; ++i)
      room_.measure(now_ += std::chrono::hours(1), used_ += bytes_each);
  }
  std::string said(std::uint64_t bound, std::uint64_t free = 1 << 30) const {
    std::string text;
    for (const Problem& each : room_.problems(now_, kNewYear, {used_, bound, free}))
      text +=
          (each.severity == Problem::Severity::warning ? "!" : "") + each.code + " " + each.cause;
    return text;
  }

  Room room_;
  Instant now_{};
  std::uint64_t used_ = 0;
};

TEST_F(RoomTest, WarnsTwoWeeksAheadAndIgnoresAnImport) {
  grow(24, 1000);
  used_ += 500'000;
  grow(24, 1000);
  EXPECT_NEAR(room_.bytes_per_day().value(), 24'000, 1);
  EXPECT_EQ(said(used_ + 15 * 24'000) + said(0, 15 * 24'000), "");
  EXPECT_THAT(said(used_ + 240'000), AllOf(StartsWith("!max_bytes_near"), HasSubstr("10 days")));
  EXPECT_THAT(said(used_ + 240'000, 72'000), AllOf(StartsWith("!disk_low"), HasSubstr("3 days")));
}

TEST_F(RoomTest, WarnsOfANearBoundUntilTheSizeProvesSteady) {
  used_ = 850;
  EXPECT_THAT(said(1000), StartsWith("!max_bytes_near"));
  grow(5, 0);
  EXPECT_EQ(said(1000), "");
}

TEST_F(RoomTest, SaysHowFarBackTheHistoryReaches) {
  used_ = 960;
  Room::Taken taken;
  room_.note(now_, taken);
  const auto take = [&](int days_ago, bool rolled_up) {
    taken.add({.times = {0, kNewYear - days_ago * kDayMicros - 1},
               .reason = storage::Gap::Reason::size,
               .rolled_up = rolled_up,
               .at = kNewYear});
    room_.note(now_, taken);
  };
  take(2, true);
  EXPECT_THAT(said(1000), AllOf(StartsWith("!max_bytes_near"), HasSubstr("back to 2025-12-30")));
  EXPECT_THAT(said(1000), HasSubstr("Earlier ones may remain"));
  grow(25, 0);
  EXPECT_THAT(said(1000), StartsWith("max_bytes_near"));
  taken.rollup_bytes = 600;
  take(1, true);
  EXPECT_THAT(said(1000), AllOf(StartsWith("!"), HasSubstr("will go next")));
  take(31, false);
  EXPECT_THAT(said(1000), AllOf(StartsWith("!"), HasSubstr("rollups to 2025-12-01")));
  EXPECT_EQ(said(2000) + said(0), "") << "the bound was raised, or removed";
  used_ = 500;
  EXPECT_EQ(said(1000), "") << "retention has made room";
}

}  // namespace
}  // namespace dunlin::gateway::retention
