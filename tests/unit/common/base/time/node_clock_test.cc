#include "common/base/time/node_clock.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

using namespace std::chrono_literals;

constexpr UtcMicros kTrueBoot = 1'790'000'000'000'000;

class NodeClockTest : public testing::Test {
 protected:
  SystemClock system() const {
    return {Instant(uptime_ - suspended_), uptime_, truth() + error_.count(), ntp_, hardware_};
  }
  UtcMicros truth() const { return kTrueBoot + uptime_.count(); }
  Moment now() { return clock_.read(system()); }
  Duration off() { return Duration(now().utc - truth()); }
  void tell(Duration error, bool confirmed) {
    clock_.tell(system(), {system().mono, truth() + error.count(), 20ms, confirmed});
  }

  NodeClock clock_;
  Duration uptime_ = 30s, suspended_{}, error_ = -6h;
  bool ntp_ = false, hardware_ = false;
};

TEST_F(NodeClockTest, AStepOfTheClockGivesTheCorrectionOfEarlierTimes) {
  EXPECT_FALSE(now().synchronised());
  uptime_ += 5h;
  suspended_ = 4h;
  EXPECT_FALSE(now().synchronised()) << "a suspend is no step, and an agent waits for ever";
  error_ = {};
  EXPECT_EQ(now().source, ClockSource::set);
  EXPECT_EQ(now().anchor_offset, 6h);
  ntp_ = true;
  tell(1h, true);
  EXPECT_EQ(off(), 0s);
  ntp_ = false;
  EXPECT_TRUE(now().confirmed()) << "the clock stays right when the network is gone";
}

TEST_F(NodeClockTest, AGatewayWaitsTwelveHours) {
  clock_.serve_as_gateway();
  EXPECT_FALSE(now().probably_behind) << "NTP may answer in a moment";
  uptime_ = 12h - 1s;
  EXPECT_FALSE(now().synchronised());
  EXPECT_TRUE(now().probably_behind);
  uptime_ = 12h;
  EXPECT_EQ(now().source, ClockSource::unconfirmed);
  EXPECT_EQ(now().anchor_offset, 0s);
}

TEST_F(NodeClockTest, AHardwareClockSparesOnlyAGatewayTheWait) {
  hardware_ = true;
  uptime_ = 1h;
  EXPECT_FALSE(now().synchronised());
  EXPECT_FALSE(now().probably_behind);
  clock_.serve_as_gateway();
  EXPECT_EQ(now().source, ClockSource::hardware);
  tell({}, true);
  EXPECT_EQ(off(), 0s) << "a confirmed gateway knows better";
}

TEST_F(NodeClockTest, AHardwareClockBeforeTheEndOfTheLogCountsForNothing) {
  hardware_ = true;
  clock_.go_on_after(system(), truth() - Duration(1h).count());
  clock_.serve_as_gateway();
  EXPECT_FALSE(now().synchronised());
}

TEST_F(NodeClockTest, AClockOf1970NeverCounts) {
  clock_.serve_as_gateway();
  error_ = Duration(-kTrueBoot);
  ntp_ = true;
  uptime_ = 13h;
  EXPECT_FALSE(now().synchronised());
  const UtcMicros before = now().utc;
  error_ += 24h;
  EXPECT_EQ(now().utc, before) << "provisional times go on across a step";
  tell(-1h, false);
  EXPECT_EQ(off(), -1h);
}

TEST_F(NodeClockTest, OfTwoUnconfirmedClocksTheLaterWins) {
  const auto off_after = [this](Duration error) {
    clock_ = NodeClock();
    tell(error, false);
    EXPECT_EQ(now().source, ClockSource::unconfirmed);
    return off();
  };
  EXPECT_EQ(off_after(-7h), -6h);
  EXPECT_EQ(off_after(std::chrono::years(70)), -6h);
  EXPECT_EQ(off_after(-1h), -1h);
  EXPECT_EQ(now().anchor_offset, 5h);
  EXPECT_EQ(now().uncertainty, 20ms);
  tell(-1h + 2s, false);
  tell(24h, false);
  EXPECT_EQ(off(), -1h + 2s) << "after the anchor, it follows only drift";
}

TEST_F(NodeClockTest, AStaleClockGoesOnAfterTheEndOfTheLog) {
  clock_.go_on_after(system(), truth() + Duration(48h).count());
  EXPECT_EQ(off(), -6h);
  clock_.go_on_after(system(), truth() - Duration(5h).count());
  EXPECT_EQ(off(), -5h);
  EXPECT_EQ(now().anchor_offset, 0s);
  error_ = {};
  EXPECT_EQ(off(), 0s);
  EXPECT_EQ(now().anchor_offset, 5h);
}

TEST_F(NodeClockTest, ASmallStepConfirmsNothing) {
  EXPECT_EQ(off(), -6h);
  error_ += 1s;
  EXPECT_FALSE(now().synchronised());
  EXPECT_EQ(off(), -6h);
}

TEST_F(NodeClockTest, AnAbsurdClockGivesWay) {
  error_ = std::chrono::years(70);
  tell(-1h, false);
  EXPECT_EQ(off(), -1h);
}

TEST_F(NodeClockTest, AConfirmedGatewayWinsAndIsFollowed) {
  error_ = 2h;
  tell(0s, true);
  EXPECT_EQ(off(), 0s);
  tell(1h, false);
  tell(100ms, true);
  EXPECT_EQ(off(), 0s);
  tell(-3s, true);
  EXPECT_EQ(off(), -3s);
  clock_ = NodeClock(clock_.state());
  EXPECT_EQ(off(), -3s) << "a new process goes on";
  error_ = 1min;
  EXPECT_EQ(off(), 1min) << "a person has set the clock";
  tell(0s, true);
  EXPECT_EQ(off(), 0s);
}

}  // namespace
}  // namespace dunlin
