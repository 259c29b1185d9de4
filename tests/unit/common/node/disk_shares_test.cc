#include "common/node/disk_shares.h"

#include <gtest/gtest.h>

namespace dunlin::node {
namespace {

class DiskSharesTest : public testing::Test {
 protected:
  using Kind = DiskShares::Kind;

  // Writes until the writer is refused, and returns the number of MiB.
  int fill(const std::string& token, int most = 2000, Kind kind = Kind::readings) {
    const Writer writer{{}, token};
    int count = 0;
    for (; count < most && room_.free > 0 && shares_.admit(writer, kind, room_, now_).ok();
         ++count) {
      shares_.charge(writer, kind, 1 << 20, now_);
      room_.used += 1 << 20;
      if (!compacts_) room_.logged = room_.used;
      room_.free -= 1 << 20;
    }
    return count;
  }

  DiskShares shares_;
  DiskShares::Room room_{.free = 1600 << 20};
  Instant now_{};
  bool compacts_ = true;
};

TEST_F(DiskSharesTest, AFloodLeavesTheEndOfTheDiskToOthers) {
  EXPECT_EQ(fill("flood"), 1501);
  EXPECT_EQ(fill("house"), 99);
  room_ = {.free = 1600 << 20};
  EXPECT_EQ(fill("flood", 10), 10) << "a purge has made room";
}

TEST_F(DiskSharesTest, ASteadyWriterMayUseAll) {
  for (; fill("house", 1) == 1; now_ += std::chrono::hours(24)) continue;
  EXPECT_EQ(room_.free, 0U);
}

TEST_F(DiskSharesTest, AFloodLeavesRoomForItsCompaction) {
  compacts_ = false;
  room_.free = 60 << 20;
  EXPECT_EQ(fill("flood"), 20);
  EXPECT_EQ(fill("house", 1), 1);
}

TEST_F(DiskSharesTest, AFloodStallsFirst) {
  compacts_ = false;
  room_.bound = 100 << 20;
  EXPECT_EQ(fill("flood"), 126);
  EXPECT_EQ(fill("house"), 25);
}

TEST_F(DiskSharesTest, ARefusalHitsOneWriterUntilItEnds) {
  shares_.refuse(Writer{{}, "flood"});
  EXPECT_EQ(fill("flood", 1), 0);
  EXPECT_EQ(fill("house", 1), 1);
  shares_.refuse(std::nullopt);
  EXPECT_EQ(fill("flood", 1), 1);
}

TEST_F(DiskSharesTest, MetadataTakesASmallPartOfABound) {
  room_.bound = 320 << 20;
  EXPECT_EQ(fill("flood", 100, Kind::metadata), 11);
  EXPECT_EQ(fill("house", 1, Kind::metadata), 1);
}

}  // namespace
}  // namespace dunlin::node
