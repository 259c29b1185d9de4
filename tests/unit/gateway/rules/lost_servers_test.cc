#include "gateway/rules/lost_servers.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

class LostServersTest : public testing::Test {
 protected:
  using State = replication::PeerState;
  enum Place : std::uint8_t { kFirst, kSelf, kThird, kNear, kFar, kPlaces };

  LostServersTest() {
    for (std::uint8_t place = 0; place < kPlaces; ++place) {
      replication::NodeStatus& node = report_.nodes.emplace_back();
      node.node.bytes[0] = place;
      node.role = place < kNear ? Role::gateway : Role::agent;
      node.state = State::up;
    }
    report_.self = id(kSelf);
    look();
  }
  NodeId id(Place place) const { return report_.nodes[place].node; }
  void look() {
    report_.now.utc += 1'000'000;
    servers_.observe({id(kFirst), id(kSelf), id(kThird)}, report_);
  }
  void set(Place place, State state) {
    report_.nodes[place].state = state;
    look();
  }

  node::NodeReport report_;
  LostServers servers_;
};

TEST_F(LostServersTest, WatchesOnlyTheDevicesThatItHasHeardSinceTheLoss) {
  set(kFar, State::down);
  EXPECT_TRUE(servers_.watches(id(kFar)));
  set(kThird, State::down);
  look();
  EXPECT_FALSE(servers_.watches(id(kFar)));
  EXPECT_EQ(servers_.unwatched(), 1U);
  set(kNear, State::down);
  EXPECT_TRUE(servers_.watches(id(kNear))) << "it has really died";
  set(kThird, State::up);
  EXPECT_TRUE(servers_.watches(id(kFar)));
  EXPECT_EQ(servers_.unwatched(), 0U);
}

TEST_F(LostServersTest, ForgetsWhatItHasHeardOverABridgeThatBreaksLater) {
  set(kFirst, State::down);
  look();
  EXPECT_TRUE(servers_.watches(id(kFar)));
  report_.broker.connects += 1;
  look();
  set(kFar, State::down);
  EXPECT_FALSE(servers_.watches(id(kFar)));
  EXPECT_TRUE(servers_.watches(id(kNear)));
}

TEST_F(LostServersTest, ADeviceWithAScheduleHasToSpeak) {
  report_.nodes[kFar].silence_max = std::chrono::hours(1);
  set(kFirst, State::down);
  look();
  EXPECT_FALSE(servers_.watches(id(kFar)));
  report_.nodes[kFar].last_live = report_.now.utc;
  set(kFar, State::asleep);
  EXPECT_TRUE(servers_.watches(id(kFar)));
}

TEST_F(LostServersTest, NeitherARevokedServerNorAnOnlyOneIsLost) {
  report_.nodes[kFar].state = State::down;
  report_.nodes[kThird].revoked = true;
  set(kThird, State::down);
  EXPECT_TRUE(servers_.watches(id(kFar)));
  report_.nodes[kFirst].state = State::down;
  servers_.observe({id(kFirst)}, report_);
  EXPECT_TRUE(servers_.watches(id(kFar)));
}

TEST_F(LostServersTest, TheFirstServerHidesTheFurtherOnes) {
  set(kThird, State::down);
  EXPECT_FALSE(servers_.is_behind_first(id(kThird)));
  set(kFirst, State::down);
  EXPECT_TRUE(servers_.is_behind_first(id(kThird)));
  EXPECT_FALSE(servers_.is_behind_first(id(kFirst)));
}

}  // namespace
}  // namespace dunlin::gateway
