#include "common/daemon/ack_watch.h"

#include <gtest/gtest.h>

#include "tests/support/log_file.h"

namespace dunlin::daemon {
namespace {

using std::chrono::minutes;

class AckWatchTest : public testing::Test {
 protected:
  AckWatchTest() {
    report_.broker.connected = true;
    report_.nodes.push_back({.node = report_.self, .name = "a"});
    report_.nodes[0].logs.push_back({.log = {}, .missing = {}, .behind_since = {}});
  }
  void look_for(int count, std::uint64_t acked, std::uint64_t unacked) {
    for (int i = 0; i < count; ++i) {
      report_.now.mono += minutes(1);
      report_.nodes[0].logs[0].acked_entries = acked;
      report_.nodes[0].logs[0].unacked_entries = unacked;
      watch_.check(report_);
    }
  }
  node::NodeReport report_;
  AckWatch watch_;
  const test::LogFile log_;
};

TEST_F(AckWatchTest, TellsAtGrowingIntervalsThatNobodyAcknowledges) {
  look_for(1, 0, 1);
  look_for(4, 0, 9);
  EXPECT_EQ(watch_.warning(), "");
  look_for(1, 0, 9);
  EXPECT_NE(watch_.warning().find("for 5 minutes"), std::string::npos);
  look_for(55, 0, 9);  // the warning is logged after 5, 10, 20 and 40 minutes
  EXPECT_EQ(log_.said("not_acknowledged"), 4);
  look_for(1, 3, 9);
  EXPECT_EQ(watch_.warning(), "");
}

TEST_F(AckWatchTest, DoesNotWarnWhileAckedIdleOrDisconnected) {
  for (std::uint64_t acked = 0; acked < 30; ++acked) look_for(1, acked, 5);
  look_for(30, 30, 0);
  report_.broker.connected = false;
  look_for(30, 30, 5);
  EXPECT_EQ(watch_.warning(), "");
  EXPECT_EQ(log_.said("not_acknowledged"), 0);
}

}  // namespace
}  // namespace dunlin::daemon
