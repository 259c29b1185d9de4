#include "common/base/time/backoff.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

TEST(Backoff, DoublesFromTheFirstPauseUpToTheLongest) {
  constexpr Backoff kBackoff{std::chrono::seconds(1), std::chrono::seconds(5)};
  Duration pause{};
  for (const int seconds : {1, 2, 4, 5, 5}) {
    pause = kBackoff.after(pause);
    EXPECT_EQ(pause, std::chrono::seconds(seconds));
  }
}

}  // namespace
}  // namespace dunlin
