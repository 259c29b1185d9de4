#include "common/node/transport/mqtt/liveness.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

using namespace std::chrono_literals;

class LivenessTest : public testing::Test {
 protected:
  // Samples the connection for at most `time`. Returns how long it lived.
  Duration lives(Duration time) {
    const Instant began = now_;
    while (!liveness_.is_dead(state_, now_) && now_ - began < time) now_ += 100ms;
    return now_ - began;
  }

  Instant now_{};
  TcpState state_{.round_trip = 100ms};
  Liveness liveness_{now_};
};

TEST_F(LivenessTest, WaitsForRetransmissionsOnABusyConnection) {
  EXPECT_EQ(lives(270s), 270s);
  state_.round_trip = 1200ms;
  state_.awaits_ack = true;
  EXPECT_EQ(lives(1h), 66s);
  EXPECT_FALSE(liveness_.may_be_forgotten());
}

TEST_F(LivenessTest, AnyPacketIsASignOfLife) {
  state_.awaits_ack = true;
  for (int i = 0; i < 30; ++i) {
    EXPECT_EQ(lives(30s), 30s);
    state_.packets_received += 1;
  }
}

TEST_F(LivenessTest, GivesUpSoonAfterALongSilence) {
  EXPECT_EQ(lives(300s), 300s);
  state_.awaits_ack = true;
  EXPECT_EQ(lives(1h), 1500ms);
  EXPECT_TRUE(liveness_.may_be_forgotten());
}

TEST_F(LivenessTest, IsPatientAgainOnceTheSilenceHasEnded) {
  EXPECT_EQ(lives(1h), 1h);
  state_.round_trip = 1200ms;
  state_.awaits_ack = true;
  EXPECT_EQ(lives(3s), 3s);
  state_.packets_received += 1;
  EXPECT_EQ(lives(1h), 66s);
}

TEST(Liveness, EndsAConnectionThatAnswersProbesButMovesNoByte) {
  Instant now{};
  Liveness liveness(now);
  TcpState state;
  const auto dead_after = [&](int pause) {
    state.packets_received += 1;
    now += std::chrono::seconds(pause);
    return liveness.is_dead(state, now);
  };
  EXPECT_FALSE(dead_after(1000));
  state.has_unsent = true;
  EXPECT_FALSE(dead_after(119));
  state.bytes_acked += 1;
  EXPECT_FALSE(dead_after(120));
  state.bytes_received += 1;
  EXPECT_FALSE(dead_after(120));
  EXPECT_FALSE(dead_after(119));
  EXPECT_TRUE(dead_after(1));
}

TEST(Liveness, EndsAClosedConnectionThatPahoDoesNotReport) {
  Liveness liveness(Instant{});
  EXPECT_FALSE(liveness.is_dead({}, Instant{} + 1h));
  EXPECT_FALSE(liveness.is_dead({.ended = true}, Instant{} + 1h + 119s));
  EXPECT_TRUE(liveness.is_dead({.ended = true}, Instant{} + 1h + 120s));
}

}  // namespace
}  // namespace dunlin
