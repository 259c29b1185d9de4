#include "gateway/sinks/series_limit.h"

#include <gtest/gtest.h>

#include "common/base/time/wall_clock.h"
#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

class SeriesLimitTest : public testing::Test {
 protected:
  void start(SeriesLimit::Limits limits) {
    if (limit_) limit_->save();
    limit_.emplace(limits);
    set_day(0);
  }
  void set_day(std::int64_t day) {
    EXPECT_EQ(limit_->maintain(folder_.path(), (20'000 + day) * kUtcDay), "");
  }
  bool admit(const std::string& stream, const Tags& tags, std::uint8_t device = 0) {
    series::Catalog::Log log{.name = "north"};
    log.log.node.bytes[0] = device;
    return limit_->admit(log, stream, tags, tags_json(tags));
  }
  // Offers series that differ in the tag `plate`. Returns how many were admitted.
  int flood(int from, int to) {
    int admitted = 0;
    for (int i = from; i < to; ++i) {
      const Tags tags{{"lane", std::to_string(i % 50)}, {"plate", std::to_string(i)}, {"x", "y"}};
      admitted += admit("cars", tags) ? 1 : 0;
    }
    return admitted;
  }

  test::TempDir folder_;
  std::optional<SeriesLimit> limit_;
};

TEST_F(SeriesLimitTest, AFloodLeavesRoomForOtherStreamsAndIsNamed) {
  start({.per_device = 20, .total = 21});
  EXPECT_EQ(flood(0, 2000), 18);
  EXPECT_EQ(limit_->take_refusals(),
            "the stream cars of north, whose tag plate has the most values");
  EXPECT_EQ(limit_->take_refusals(), "");
  EXPECT_TRUE(admit("air", {{"room", "hall"}}));
  EXPECT_TRUE(admit("soil", {}));
  EXPECT_FALSE(admit("water", {}));
  EXPECT_EQ(limit_->take_refusals(), "the stream water of north");
  EXPECT_TRUE(admit("water", {}, 1));
  EXPECT_FALSE(admit("water", {}, 2));
}

TEST_F(SeriesLimitTest, TheSameSeriesGoOnAfterARestart) {
  start({.per_device = 5, .total = 100});
  EXPECT_EQ(flood(0, 10), 5);
  start({.per_device = 5, .total = 100});
  EXPECT_EQ(flood(5, 20), 0);
  EXPECT_EQ(flood(0, 5), 5);
  start({.per_device = 3, .total = 100});
  EXPECT_EQ(flood(0, 20), 3);
}

TEST_F(SeriesLimitTest, AnIdleSeriesFreesItsPlace) {
  start({.per_device = 5, .total = 5, .idle_days = 7});
  EXPECT_EQ(flood(0, 5), 5);
  set_day(7);
  EXPECT_EQ(flood(3, 10), 2);
  set_day(8);
  EXPECT_EQ(flood(10, 20), 3);
  EXPECT_EQ(flood(0, 5), 2);
}

}  // namespace
}  // namespace dunlin::gateway
