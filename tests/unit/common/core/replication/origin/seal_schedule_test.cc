#include "common/core/replication/origin/seal_schedule.h"

#include <gtest/gtest.h>

#include <set>

namespace dunlin::replication {
namespace {

using namespace std::chrono_literals;

TEST(SealSchedule, AllLogsAreSealedInTurn) {
  SealSchedule schedule;
  Moment now{Instant(1h), 0};
  std::set<LogId> sealed;
  for (int minute = 0; minute < 10; ++minute) {
    for (std::uint64_t n = 0; n < 200; ++n) {
      const LogId log{{}, Epoch{n}, kSamplesTrack};
      if (!sealed.contains(log)) schedule.heard(now, {log, 1, {}, {}});
    }
    now.mono += 1min;
    for (const Vector::Item& item : schedule.take_due(now)) sealed.insert(item.log);
  }
  EXPECT_EQ(sealed.size(), 200u);
}

}  // namespace
}  // namespace dunlin::replication
