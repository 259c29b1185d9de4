#include "common/series/follow/follower.h"

#include "common/series/catalog.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::storage::fleet {
namespace {

using series::FollowedLog;
using series::Follower;

class FollowerTest : public FleetTest {
 protected:
  FollowerTest() : origin_(*store_, 7), follower_(*Follower::open(path_)) {}

  void append(int entries) {
    for (int i = 0; i < entries; ++i) origin_.append({integers(1, {{kStart, {i}}})});
    origin_.flush();
  }
  // Consumes all new entries from the follower and returns their sequence numbers.
  std::string take() {
    std::string out;
    const auto changed = follower_.poll();
    EXPECT_TRUE(changed.ok());
    for (const FollowedLog& log : *changed) {
      while (true) {
        const auto segment = follower_.next(log, cursor_.taken);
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
  Follower follower_;
  storage::Cursor cursor_;
};

TEST_F(FollowerTest, DeliversEachEntryOnce) {
  append(2);
  EXPECT_EQ(take(), "1 2 ");
  EXPECT_EQ(take(), "");
  append(1);
  EXPECT_EQ(take(), "3 ");
}

TEST_F(FollowerTest, SharesTheNewestCatalogButNeverTakesAnOutdatedOne) {
  Follower other = *Follower::open(path_);
  ASSERT_TRUE(other.poll().ok());
  take();
  const auto first = *other.catalog();
  EXPECT_EQ(*follower_.catalog(), first);
  append(1);  // begins a log
  take();
  const auto second = *follower_.catalog();
  EXPECT_NE(second, first);
  EXPECT_EQ(*other.catalog(), second);
  EXPECT_NE(*other.catalog({.successors = {{"a", "b"}}, .names = {}}), second);
}

TEST_F(FollowerTest, GoesOnAfterCompactionAndARestart) {
  for (int i = 0; i < 40; ++i) append(1);
  EXPECT_NE(take(), "");
  for (int i = 0; i < 40; ++i) append(1);
  while (*store_->merge_step() > 0) {
  }
  follower_ = *Follower::open(path_);  // a restart
  EXPECT_EQ(take().substr(0, 6), "41 42 ");
  EXPECT_EQ(cursor_.taken.intervals(), (std::vector<Interval>{{1, 80}}));
}

TEST_F(FollowerTest, ReportsARollbackThatAddsNoSegment) {
  append(2);
  append(1);
  Origin other(*store_, 8);  // has the newest segment, before and after the rollback
  EXPECT_EQ(take(), "1 2 3 ");
  origin_.roll_back(2);
  const std::vector<FollowedLog> changed = follower_.poll().value();
  ASSERT_EQ(changed.size(), 1U);
  EXPECT_EQ(changed[0].rollbacks, (Rollbacks{1, 2}));
  EXPECT_EQ(changed[0].held.intervals(), (std::vector<Interval>{{1, 2}}));
  EXPECT_TRUE(follower_.poll()->empty());
}

TEST_F(FollowerTest, LeavesOutTheEntriesAfterARevocation) {
  append(3);
  ASSERT_EQ(follower_.poll()->at(0).last, kSeqMax);
  const Revoke revoke{origin_.log().node, {{origin_.log().epoch, kSamplesTrack, 2, {}}}};
  ASSERT_TRUE(store_->commit({.revocations = {{Hlc{1}, revoke}}}).ok());
  EXPECT_EQ(take(), "1 2 ");
}

TEST_F(FollowerTest, LoadsTheCatalogOnlyAfterAChangeOfDefinitions) {
  append(1);
  take();
  const auto first = follower_.catalog().value();
  append(1);
  take();
  EXPECT_EQ(follower_.catalog().value(), first);
  origin_.define(1, 1, {"air", {{"t", FieldType::int64, "", 0}}});
  take();
  EXPECT_TRUE(follower_.catalog().value()->streams().contains("air"));
}

}  // namespace
}  // namespace dunlin::storage::fleet
