#include "common/storage/feed.h"

#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::storage::fleet {
namespace {

class FeedTest : public FleetTest {
 protected:
  FeedTest() : origin_(*store_, 7), files_(*open_log_files(path_)), feed_(files_) {}

  void append(int entries) {
    for (int i = 0; i < entries; ++i) origin_.append({integers(1, {{kStart, {i}}})});
    origin_.flush();
  }
  // Consumes all new entries from the feed and returns their sequence numbers.
  std::string take() {
    std::string out;
    const auto changed = feed_.changed();
    EXPECT_TRUE(changed.ok());
    for (const FeedLog& log : *changed) {
      if (log.log.track == kControlTrack) continue;
      while (true) {
        const auto segment = feed_.next(log, cursor_.taken);
        EXPECT_TRUE(segment.ok());
        if (!*segment) break;
        const auto entries = (*segment)->entries();
        EXPECT_TRUE(entries.ok());
        for (const Entry& entry : *entries) out += std::to_string(entry.seq) + ' ';
        cursor_.taken.insert((*segment)->fresh);
      }
    }
    return out;
  }

  Origin origin_;
  LogFiles files_;
  Feed feed_;
  FeedCursor cursor_;
};

TEST_F(FeedTest, DeliversEachEntryOnce) {
  append(2);
  EXPECT_EQ(take(), "1 2 ");
  EXPECT_EQ(take(), "");
  append(1);
  EXPECT_EQ(take(), "3 ");
}

TEST_F(FeedTest, GoesOnAfterCompactionAndARestart) {
  for (int i = 0; i < 40; ++i) append(1);
  EXPECT_NE(take(), "");
  for (int i = 0; i < 40; ++i) append(1);
  while (*store_->compact_step() > 0) {
  }
  feed_ = Feed(files_);  // a new feed simulates a restart
  EXPECT_EQ(take().substr(0, 6), "41 42 ");
  EXPECT_EQ(cursor_.taken.intervals(), (std::vector<Interval>{{1, 80}}));
}

TEST_F(FeedTest, CountsRollbacks) {
  append(2);
  append(1);
  origin_.roll_back(2);
  const auto changed = feed_.changed();
  ASSERT_TRUE(changed.ok());
  for (const FeedLog& log : *changed) {
    if (log.log.track == kControlTrack) continue;
    EXPECT_EQ(log.rollbacks.times, 1);
    EXPECT_EQ(log.rollbacks.kept, 2);
  }
}

}  // namespace
}  // namespace dunlin::storage::fleet
