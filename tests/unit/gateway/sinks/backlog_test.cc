#include "gateway/sinks/backlog.h"

#include <gmock/gmock.h>

#include "tests/support/intervals.h"
#include "tests/support/log_file.h"

namespace dunlin::gateway {
namespace {

class BacklogTest : public testing::Test {
 protected:
  using enum Backlog::Lane;
  static IntervalSet entries(Seq first, Seq last) { return test::set_of({{first, last}}); }

  void store(Seq last, bool is_live, Seq released = 0) {
    backlog_.stored({{1,
                      log_,
                      {},
                      entries(released + 1, last),
                      {},
                      released ? entries(1, released) : IntervalSet()}},
                    is_live, now_);
  }
  IntervalSet next(Backlog::Lane lane) {
    const auto request = backlog_.next(lane);
    return request ? request->wanted : IntervalSet();
  }
  // Lets time pass, and does what a sink does at a heartbeat while the engine has `taken`.
  Backlog::Totals heartbeat(std::chrono::seconds later, const IntervalSet& taken = {}) {
    const std::vector<LogId> logs = backlog_.logs_to_verify(now_ += later);
    if (!logs.empty()) backlog_.set_cursors({{log_, taken}}, logs);
    backlog_.verified(logs, now_);
    return backlog_.review(now_);
  }
  // Adds another gateway that owns the log.
  void share(bool behind) {
    for (int i = 0; i == 0 || backlog_.owns(log_.node.to_string()); ++i)
      backlog_.set_others({{"other" + std::to_string(i), behind}});
  }

  const LogId log_{{}, Epoch{1}, kSamplesTrack};
  Instant now_{std::chrono::hours(1)};
  Backlog backlog_{"self", {{log_, {.skipped = entries(1, 10)}}}};
};

TEST_F(BacklogTest, ReadingsThatTheOutputObjectsToCountOnceAndUntilItHasThem) {
  series::Catalog::Log log;
  log.log = log_;
  const auto batch_of = [&](Seq first, Seq last) {
    Batch batch{.entries = {{log_, entries(first, last)}}};
    for (Seq seq = first; seq <= last; ++seq)
      batch.streams["air"].push_back({&log, {.end = 10, .seq = seq}});
    return batch;
  };
  store(13, false);
  backlog_.objected(batch_of(11, 12));
  backlog_.objected(batch_of(11, 13));
  backlog_.review(now_);
  EXPECT_EQ(backlog_.refused_total(), 30U);
  backlog_.accepted(batch_of(11, 11));
  EXPECT_EQ(backlog_.refused_total(), 20U);
  backlog_.set_cursors({{log_, entries(11, 13)}}, {});  // another gateway has delivered the rest
  backlog_.review(now_);
  EXPECT_EQ(backlog_.refused_total(), 0U);
}

TEST_F(BacklogTest, KnowsWhetherTheOutputIsOlderAlsoOfIdleLogs) {
  const auto expect_older = [&](bool older) {
    for (int reviews = 0; reviews < 3; ++reviews) {
      EXPECT_EQ(backlog_.output_is_older(), older) << reviews;
      backlog_.review(now_);
    }
  };
  store(20, false);
  backlog_.set_cursors({{log_, entries(1, 20)}}, {});
  expect_older(false);
  store(20, false, 5);
  expect_older(true);
  backlog_.set_cursors({{log_, entries(6, 20)}}, {});
  expect_older(false);
  backlog_.set_cursors({{log_, entries(1, 20)}}, {});
  expect_older(true);
  store(20, false);
  expect_older(false);
}

TEST_F(BacklogTest, ASinkThatHasLostItsProgressSkipsNothingThatWaited) {
  store(10, false);
  backlog_.set_cursors({{log_, entries(3, 5)}}, {});
  EXPECT_EQ(heartbeat(std::chrono::seconds(1)).skipped, 2U);
  EXPECT_EQ(next(backlog), entries(6, 10));
}

TEST_F(BacklogTest, KnowsWhichEntriesMayHaveReachedTheOutputUnconfirmed) {
  store(20, false);
  store(30, true);
  EXPECT_EQ(backlog_.progress(true).at(log_).taken, entries(11, 20));
  backlog_.interrupted({{log_, entries(21, 25)}});
  EXPECT_EQ(backlog_.progress(true).at(log_).taken, entries(11, 25));
  EXPECT_TRUE(backlog_.progress().at(log_).taken.empty());
}

TEST_F(BacklogTest, AnIdleLogHasWorkAgainWhenTheOutputLosesIt) {
  backlog_.replay({{log_, entries(1, 10)}}, false);
  store(20, false);
  backlog_.delivered({{log_, entries(1, 20)}});
  EXPECT_EQ(heartbeat(std::chrono::seconds(1)).waiting, 0U);
  backlog_.set_cursors({{log_, entries(1, 15)}}, {});
  EXPECT_EQ(heartbeat(std::chrono::seconds(1)).waiting, 5U);
}

TEST_F(BacklogTest, CountsRefusedReadingsUntilTheyAreSentAgain) {
  store(20, false);
  backlog_.delivered({{log_, entries(11, 20)}});
  backlog_.refused(log_, {7, entries(11, 12)});
  backlog_.refused(log_, {2, entries(19, 19)});
  EXPECT_EQ(backlog_.refused_readings().at(log_.node), 9U);
  backlog_.erased({{log_, entries(11, 20)}});
  EXPECT_TRUE(backlog_.refused_readings().empty());
}

TEST_F(BacklogTest, KeepsLiveEntriesBacklogAndReplaysApart) {
  store(20, false);
  store(22, true);
  EXPECT_EQ(backlog_.replay({{log_, entries(6, 22)}}, false), 5U);
  EXPECT_EQ(next(live), entries(21, 22));
  backlog_.delivered({{log_, entries(21, 22)}});
  EXPECT_EQ(next(backlog), entries(11, 20));
  EXPECT_EQ(next(replay), entries(6, 10));
  const Backlog::Totals totals = heartbeat(std::chrono::seconds(1));
  EXPECT_EQ(std::tuple(totals.waiting, totals.replaying, totals.skipped), std::tuple(10U, 5U, 5U));
}

TEST_F(BacklogTest, CountsAsLostOnlyEntriesThatTheEngineShouldHave) {
  store(30, false);
  backlog_.delivered({{log_, entries(11, 15)}});
  EXPECT_TRUE(backlog_.is_settled(log_, {1, 15}));
  EXPECT_FALSE(backlog_.is_settled(log_, {1, 16}));
  EXPECT_FALSE(backlog_.is_settled(log_, {1, 15}, true)) << "a replay may still want 1 to 10";
  store(30, false, 20);
  EXPECT_EQ(heartbeat(std::chrono::seconds(1)).lost, 5U);
  backlog_.set_cursors({}, {});  // an empty engine replaces the old one
  EXPECT_EQ(heartbeat(std::chrono::seconds(1)).lost, 10U);
}

TEST_F(BacklogTest, SendsOnlyTheEntriesThatTheOwnerLeavesUnsent) {
  share(false);
  store(20, true);
  heartbeat(Backlog::kAdoptAfter);
  store(30, true);
  EXPECT_EQ(heartbeat(Backlog::kAdoptAfter, entries(11, 20)).waiting, 0U);
  EXPECT_EQ(next(backlog), IntervalSet());
  share(true);
  heartbeat(Backlog::kAdoptAfter, entries(11, 20));
  EXPECT_EQ(heartbeat(Backlog::kAdoptAfter, entries(11, 20)).waiting, 0U)
      << "the owner is still at work";
  share(false);
  heartbeat(Backlog::kAdoptAfter, entries(11, 20));
  EXPECT_EQ(heartbeat(Backlog::kAdoptAfter, entries(11, 20)).waiting, 10U);
  EXPECT_EQ(next(backlog), entries(21, 30));
}

TEST_F(BacklogTest, EntriesThatWereSetAsideReturnAsOverdue) {
  store(12, true);
  backlog_.set_aside(log_, next(live), true, now_);
  backlog_.retry(false);
  EXPECT_EQ(heartbeat(Backlog::kSetAsideFor / 2).waiting, 2U);
  EXPECT_EQ(next(backlog), IntervalSet());
  heartbeat(Backlog::kSetAsideFor / 2);
  EXPECT_EQ(backlog_.next(backlog).value().overdue, entries(11, 12));
}

TEST_F(BacklogTest, ErasesOnlyItsOwnLosingBranchAndAgainAfterARestore) {
  store(20, false);
  backlog_.set_cursors({{log_, entries(11, 900)}}, {});  // another gateway is far ahead
  backlog_.stored({{1, log_, {1, 15}, entries(1, 18)}}, true, now_);
  const Entries replaced{{log_, entries(16, 20)}};
  EXPECT_EQ(backlog_.to_erase(9), replaced);
  backlog_.erased(replaced);
  backlog_.delivered(replaced);
  EXPECT_EQ(backlog_.to_erase(9), Entries());
  backlog_.stored({{1, log_, {1, 15}, entries(1, 900)}}, true, now_);
  backlog_.set_cursors({{log_, entries(11, 500)}}, {});
  EXPECT_EQ(backlog_.to_erase(9), replaced);
}

TEST_F(BacklogTest, CountsIncompleteEntriesAsLostUntilAnotherGatewayDeliversThem) {
  store(20, true);
  backlog_.incomplete(log_, entries(1, 16));
  backlog_.gone(log_, entries(11, 13), now_);
  EXPECT_EQ(next(Backlog::Lane::live), entries(14, 20));
  backlog_.delivered({{log_, entries(14, 20)}}, {{log_, entries(14, 16)}});
  EXPECT_EQ(backlog_.review(now_).lost, 6U);
  EXPECT_EQ(backlog_.whole_entries().at(log_), entries(17, 20));
  backlog_.set_cursors({{log_, entries(11, 20)}}, {});
  EXPECT_EQ(backlog_.review(now_).lost, 3U);
}

TEST_F(BacklogTest, DoesNotEraseEntriesThatItCanNoLongerResend) {
  store(20, false);
  backlog_.delivered({{log_, entries(11, 20)}});
  backlog_.replay({{log_, entries(11, 20)}}, true);
  store(20, false, 14);
  EXPECT_EQ(backlog_.to_erase(9), (Entries{{log_, entries(15, 20)}}));
}

TEST(SinkProgress, HasTheDocumentedBytesAndSurvivesDamage) {
  const test::TempDir folder;
  const test::LogFile log;
  const std::string path = folder.file("progress.db");
  const ProgressByLog saved{
      {{}, {.taken = test::set_of({{11, 15}}), .skipped = test::set_of({{1, 10}})}}};
  ProgressByLog progress = saved;
  ASSERT_TRUE(ProgressFile::open(path, progress).ok());
  ASSERT_TRUE(ProgressFile::open(path, progress = {}).ok());
  EXPECT_EQ(progress, saved);
  {
    auto db = storage::Connection::open(path, SQLITE_OPEN_READWRITE).value();
    EXPECT_EQ(db.query_text("SELECT hex(entries) FROM logs").value(), "820B048201098080808080");
    ASSERT_TRUE(db.execute("UPDATE logs SET entries = x'82'").ok());
  }
  ASSERT_TRUE(ProgressFile::open(path, progress).ok());
  EXPECT_TRUE(progress.empty());
  EXPECT_EQ(log.said("sink_progress_damaged"), 1);
}

TEST(SinkConfig, NamesErrorsWithoutQuotingSecrets) {
  const auto errors = [](const std::string& keys) {
    auto document = config::Document::parse("[[sink]]\nname = 'a'\n" + keys, "g.toml", {}).value();
    read_sinks(document.root());
    return testing::PrintToString(document.errors());
  };
  using testing::HasSubstr;
  EXPECT_EQ(errors("type = 'postgresql'\nurl = 'postgresql://u@one,two/db'\ntables = []"), "{}");
  EXPECT_THAT(errors("type = 'postgres'"), HasSubstr("postgresql"));
  EXPECT_THAT(errors(""), HasSubstr("type"));
  EXPECT_THAT(errors("type = 'postgresql'\nurl = 'postgresql://u:secret@[/db'"),
              testing::AllOf(HasSubstr("should look like"), testing::Not(HasSubstr("secret"))));
}

TEST(SinkNames, StayDistinctAndShort) {
  const std::string long_name(200, 'a');
  std::set<std::string> columns;
  for (const std::string& name :
       {std::string("a b"), std::string("a_b"), std::string("time"), std::string("time__field"),
        long_name, long_name + "b", identifier("a b"), std::string()}) {
    EXPECT_TRUE(columns.insert(column_of_field(name)).second) << name;
    EXPECT_THAT(column_of_field(name), testing::MatchesRegex("[-A-Za-z0-9_]{1,48}"));
  }
  EXPECT_EQ(column_of_field("AirTC_Avg"), "AirTC_Avg");
}

}  // namespace
}  // namespace dunlin::gateway
