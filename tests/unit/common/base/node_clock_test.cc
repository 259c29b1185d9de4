#include "common/base/node_clock.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

using namespace std::chrono_literals;

constexpr UtcMicros kTrueBoot = 1'790'000'000'000'000;

class NodeClockTest : public testing::Test {
 protected:
  SystemClock system() const {
    return {Instant(uptime_ - suspended_), uptime_, truth() + error_.count(), ntp_};
  }
  UtcMicros truth() const { return kTrueBoot + uptime_.count(); }
  Moment now() { return clock_.read(system()); }
  Duration off() { return Duration(now().utc - truth()); }
  void tell(Duration error, bool confirmed) {
    clock_.tell(system(), {system().mono, truth() + error.count(), 20ms, confirmed});
  }

  NodeClock clock_;
  Duration uptime_ = 30s, suspended_{}, error_ = -6h;
  bool ntp_ = false;
};

TEST_F(NodeClockTest, AStepOfTheClockGivesTheCorrectionOfEarlierTimes) {
  EXPECT_FALSE(now().synchronised());
  uptime_ += 5h;
  suspended_ = 4h;
  EXPECT_FALSE(now().synchronised()) << "a suspend is no step, and an agent waits for ever";
  error_ = {};
  EXPECT_EQ(now().source, ClockSource::set);
  EXPECT_EQ(now().correction, 6h);
  ntp_ = true;
  tell(1h, true);
  EXPECT_EQ(off(), 0s);
  ntp_ = false;
  EXPECT_TRUE(now().confirmed()) << "the clock stays right when the network is gone";
}

TEST_F(NodeClockTest, AGatewayWaitsAQuarterOfAnHour) {
  clock_.serve_as_gateway();
  uptime_ = 15min - 1s;
  EXPECT_FALSE(now().synchronised());
  uptime_ = 15min;
  EXPECT_EQ(now().source, ClockSource::unconfirmed);
  EXPECT_EQ(now().correction, 0s);
}

TEST_F(NodeClockTest, AClockOf1970NeverCounts) {
  clock_.serve_as_gateway();
  error_ = Duration(-kTrueBoot);
  ntp_ = true;
  uptime_ = 1h;
  EXPECT_FALSE(now().synchronised());
  const UtcMicros before = now().utc;
  error_ += 24h;
  EXPECT_EQ(now().utc, before) << "provisional times go on across a step";
  tell(-1h, false);
  EXPECT_EQ(off(), -1h);
}

TEST_F(NodeClockTest, OfTwoUnconfirmedClocksTheLaterWins) {
  tell(-7h, false);
  EXPECT_EQ(now().source, ClockSource::unconfirmed);
  EXPECT_EQ(off(), -6h);
  tell(std::chrono::years(70), false);
  EXPECT_EQ(off(), -6h);
  tell(-1h, false);
  EXPECT_EQ(off(), -1h);
  EXPECT_EQ(now().correction, 5h);
  EXPECT_EQ(now().uncertainty, 20ms);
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
