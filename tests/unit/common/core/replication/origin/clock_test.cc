#include "common/core/replication/origin/clock.h"

#include <gtest/gtest.h>

#include <limits>

namespace dunlin::replication {
namespace {

using namespace std::chrono_literals;

constexpr UtcMicros kNow = 1'767'225'600'000'000;

Moment good(UtcMicros utc = kNow) {
  return {Instant(1h), utc};
}
Moment dazed(Duration mono = 1h) {
  return {Instant(mono), mono.count(), ClockSource::none};
}
Hlc stamp(UtcMicros utc, std::uint16_t counter = 0) {
  return Hlc::of(static_cast<std::uint64_t>(utc / 1000), counter);
}

TEST(Clock, FollowsTheTimeAndNeverGoesBack) {
  Clock clock;
  EXPECT_EQ(clock.next(good()), stamp(kNow));
  EXPECT_EQ(clock.next(good()), stamp(kNow, 1));
  EXPECT_EQ(clock.next(good(kNow - 3'600'000'000)), stamp(kNow, 2));
  EXPECT_EQ(clock.next(dazed()), stamp(kNow, 3));
  EXPECT_EQ(clock.next(good(kNow + 1000)), stamp(kNow + 1000));
  EXPECT_EQ(clock.last(), stamp(kNow + 1000));

  Clock restarted;
  restarted.start(clock.last());
  EXPECT_GT(restarted.next(good(kNow - 1'000'000)), clock.last());
}

TEST(Clock, AFullCounterAdvancesTheMilliseconds) {
  Clock clock;
  clock.start(stamp(kNow, 0xffff));
  EXPECT_EQ(clock.next(good()), stamp(kNow + 1000));
}

TEST(Clock, PeersAdvanceTheClockByAMinuteAtMost) {
  Clock clock;
  clock.heard(good(), stamp(kNow + 59'000'000, 7));
  EXPECT_EQ(clock.next(good()), stamp(kNow + 59'000'000, 8));
  clock.heard(good(), stamp(kNow - 5'000'000));
  EXPECT_EQ(clock.last(), stamp(kNow + 59'000'000, 8));
  clock.heard(good(), Hlc{~std::uint64_t{0}});
  EXPECT_EQ(clock.last(), stamp(kNow + 60'000'000));
}

TEST(Clock, WithoutUtcPeersDoNotAdvanceTheClock) {
  Clock clock;
  clock.heard(dazed(), stamp(kNow));
  EXPECT_EQ(clock.next(dazed()), Hlc{1});
}

TEST(Clock, TimesOutsideTheRangeOfAStampAreClamped) {
  Clock clock;
  EXPECT_EQ(clock.next(good(-5)), Hlc{1});
  EXPECT_EQ(clock.next(good(std::numeric_limits<UtcMicros>::max())), stamp(kLatestUtc));
}

}  // namespace
}  // namespace dunlin::replication
