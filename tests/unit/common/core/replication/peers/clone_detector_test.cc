#include "common/core/replication/peers/clone_detector.h"

#include <gtest/gtest.h>

namespace dunlin::replication {
namespace {

TEST(CloneDetector, ARestartedNodeIsNoClone) {
  CloneDetector clones;
  for (std::uint64_t start = 1; start < 20; ++start) {
    for (std::uint64_t counter = 1; counter < 4; ++counter)
      EXPECT_FALSE(clones.heard(Nonce{start}, counter));
  }
  EXPECT_FALSE(clones.cloned());
}

TEST(CloneDetector, RepeatedAndLateMessagesShowNoClone) {
  CloneDetector clones;
  (void)clones.heard(Nonce{1}, 5);
  for (int n = 0; n < 10; ++n) {
    EXPECT_FALSE(clones.heard(Nonce{2}, 1));
    EXPECT_FALSE(clones.heard(Nonce{1}, 5));
    EXPECT_FALSE(clones.heard(Nonce{1}, 4));
  }
  EXPECT_FALSE(clones.heard(Nonce{1}, 6));  // a delayed message from before the node's restart
  EXPECT_FALSE(clones.heard(Nonce{2}, 2));
  EXPECT_FALSE(clones.cloned());
}

TEST(CloneDetector, InstancesThatTakeTurnsAreClones) {
  CloneDetector clones;
  int shown = 0;
  for (std::uint64_t counter = 1; counter <= 4; ++counter) {
    shown += clones.heard(Nonce{1}, counter) ? 1 : 0;
    shown += clones.heard(Nonce{2}, counter) ? 1 : 0;
  }
  EXPECT_TRUE(clones.cloned());
  EXPECT_EQ(shown, 4);
}

}  // namespace
}  // namespace dunlin::replication
