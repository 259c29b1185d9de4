#include "common/node/broker_link.h"

#include <gtest/gtest.h>

#include "tests/support/log_file.h"

namespace dunlin::node {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

class BrokerLinkTest : public testing::Test {
 protected:
  int said(const std::string& text) const { return log_.said(text); }

  const test::LogFile log_;
  BrokerLink link_;
  Instant now_{seconds(1000)};
};

TEST_F(BrokerLinkTest, SaysWhyThereIsNoConnectionAtGrowingIntervals) {
  const Error password{Errc::untrusted, "bad password"};
  link_.down(password, now_);
  EXPECT_EQ(said("event=broker_not_reached reason=\"untrusted: bad password\" attempts=1"), 1);
  for (int n = 0; n < 24 * 60; ++n) link_.down(password, now_ += minutes(1));
  // Logs after 1, 2, 4 ... 32 minutes, and then every hour.
  EXPECT_EQ(said("broker_not_reached"), 1 + 6 + 22);
  EXPECT_EQ(link_.state().reason, "bad password");
  EXPECT_EQ(link_.state().failures.at("untrusted"), 1441U);
}

TEST_F(BrokerLinkTest, TellsAnotherReasonWithinAMinute) {
  for (int n = 0; n < 600; ++n) link_.down({Errc::untrusted, "bad password"}, now_ += seconds(10));
  link_.down({Errc::not_connected, "no answer"}, now_ += minutes(1));
  EXPECT_EQ(said("no answer"), 1);
}

TEST_F(BrokerLinkTest, LogsTheFirstFailureAgainAfterAConnection) {
  link_.down({Errc::not_connected, "no answer"}, now_);
  link_.up();
  EXPECT_TRUE(link_.connected());
  EXPECT_EQ(link_.state().reason, "");
  link_.down({Errc::not_connected, "reset"}, now_);
  EXPECT_EQ(said("broker_lost"), 1);
  link_.down({Errc::not_connected, "no answer"}, now_);
  EXPECT_EQ(said("broker_not_reached"), 2);
  EXPECT_FALSE(link_.connected());
}

}  // namespace
}  // namespace dunlin::node
