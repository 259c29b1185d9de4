#include "gateway/sinks/stored_logs.h"

#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::storage::fleet {
namespace {

using StoredLogsTest = FleetTest;

TEST_F(StoredLogsTest, OverdueReadingsWaitADayForAnAnchorThatMayBeInAGap) {
  Origin origin(*store_, 1);
  origin.define(1, 1, {"air", {{"n", FieldType::int64}}});
  Samples provisional = integers(1, {{5 * kSecond, {1}}});
  provisional.boot = 3;
  origin.append({provisional});
  origin.flush();
  const auto logs = *gateway::StoredLogs::open(path_, {});
  const auto readings_at = [&](int hour) {
    const gateway::StoredLog log = logs->changed(true)->at(0);
    gateway::StoredLogs::Request request{.log = log, .wanted = log.held, .overdue = log.held};
    request.awaits_anchors = *logs->awaits_anchors(log.log, Instant(std::chrono::hours(hour)));
    gateway::Batch batch;
    EXPECT_TRUE(logs->collect(request, batch).ok());
    EXPECT_EQ(batch.has_undated, batch.readings > 0);
    return batch.readings;
  };
  const auto lose_anchor = [&](std::uint64_t boot) {
    const Seq lost = origin.append(kControlTrack, {TimeAnchor{boot, "a", 0, kStart, 0}});
    origin.append(kControlTrack, {TimeAnchor{boot + 1, "b", 0, kStart, 0}});
    origin.store(kControlTrack, lost + 1, lost + 1);
    return lost;
  };
  EXPECT_EQ(readings_at(100), 1U);
  const Seq first = origin.append(kControlTrack, {TimeAnchor{0, "z", 0, kStart, 0}});
  origin.store(kControlTrack, first, first);
  EXPECT_EQ(readings_at(100), 0U) << "the next entry may date the newest boot";
  lose_anchor(4);
  EXPECT_EQ(readings_at(100), 0U);
  EXPECT_EQ(readings_at(123), 0U);
  EXPECT_EQ(readings_at(124), 1U);
  const Seq later = lose_anchor(6);
  EXPECT_EQ(readings_at(125), 0U) << "a later gap gets a day of its own";
  origin.store(kControlTrack, later - 2, later - 2);
  origin.store(kControlTrack, later, later);
  EXPECT_EQ(readings_at(125), 1U);
}

TEST_F(StoredLogsTest, ABatchIsFullAtItsLimitOfSegments) {
  constexpr std::int64_t kReadings = 8;
  Origin origin(*store_, 1);
  origin.define(1, 1, {"air", {{"n", FieldType::int64}}});
  for (std::int64_t n = 0; n < kReadings; ++n) {
    origin.append({integers(1, {{kStart + n * kSecond, {n}}})});
    origin.flush();
  }
  const auto logs = *gateway::StoredLogs::open(path_, {});
  const gateway::StoredLog log = logs->changed(true)->at(0);
  gateway::StoredLogs::Request request{
      .log = log, .wanted = log.held, .weight_max = 1000, .segments_max = 5};
  gateway::Batch first, second;
  const auto full = logs->collect(request, first).value();
  EXPECT_EQ(first.segments.size(), 5U);
  EXPECT_TRUE(full.more);
  EXPECT_GE(full.weight, request.weight_max) << "the caller must not add another log";
  request.wanted.erase(first.entries[log.log]);
  EXPECT_FALSE(logs->collect(request, second).value().more);
  EXPECT_EQ(first.readings + second.readings, kReadings);
}

}  // namespace
}  // namespace dunlin::storage::fleet
