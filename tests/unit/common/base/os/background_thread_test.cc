#include "common/base/os/background_thread.h"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <algorithm>

namespace dunlin {
namespace {

// Returns the nice value of the calling thread.
int own_nice() {
  return ::getpriority(PRIO_PROCESS, 0);
}

TEST(BackgroundThread, LowersOnlyItsOwnPriority) {
  const int before = own_nice();
  int inside = 0;
  background_thread([&](const std::stop_token&) { inside = own_nice(); }).join();
  EXPECT_EQ(inside, std::min(before + 10, 19));
  EXPECT_EQ(own_nice(), before);
}

}  // namespace
}  // namespace dunlin
