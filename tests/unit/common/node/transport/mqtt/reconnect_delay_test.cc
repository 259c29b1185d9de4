#include "common/node/transport/mqtt/reconnect_delay.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

using std::chrono::seconds;

TEST(ReconnectDelay, StaysBelowACapThatDoubles) {
  for (const bool refused : {false, true}) {
    const Duration most = refused ? seconds(300) : seconds(20);
    for (std::uint64_t seed = 0; seed < 200; ++seed) {
      ReconnectDelay backoff(seed);
      Duration cap = seconds(1);
      for (int attempt = 0; attempt < 12; ++attempt) {
        const Duration delay = backoff.next(Duration(0), refused);
        EXPECT_GE(delay, Duration(0));
        EXPECT_LT(delay, cap);
        cap = std::min<Duration>(cap * 2, most);
      }
    }
  }
}

TEST(ReconnectDelay, ABrokerThatWasAwayIsSoonAskedAgainThoughItRefusedUsBefore) {
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    ReconnectDelay backoff(seed);
    for (int attempt = 0; attempt < 12; ++attempt) backoff.next(Duration(0), true);
    EXPECT_LT(backoff.next(Duration(0)), seconds(20));
  }
}

TEST(ReconnectDelay, UsesTheWholeRange) {
  Duration longest{0};
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    ReconnectDelay backoff(seed);
    for (int attempt = 0; attempt < 12; ++attempt) longest = std::max(longest, backoff.next({}));
  }
  EXPECT_GT(longest, seconds(19));
}

TEST(ReconnectDelay, ComesBackDownAfterAConnectionThatHeld) {
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    ReconnectDelay backoff(seed);
    for (int attempt = 0; attempt < 12; ++attempt) backoff.next(Duration(0));
    EXPECT_LT(backoff.next(seconds(30)), seconds(1));
  }
}

TEST(ReconnectDelay, RepeatsItselfForOneSeed) {
  ReconnectDelay one(7);
  ReconnectDelay same(7);
  ReconnectDelay other(8);
  bool differs = false;
  for (int attempt = 0; attempt < 12; ++attempt) {
    const Duration delay = one.next(Duration(0));
    EXPECT_EQ(delay, same.next(Duration(0)));
    differs |= delay != other.next(Duration(0));
  }
  EXPECT_TRUE(differs);
}

}  // namespace
}  // namespace dunlin
