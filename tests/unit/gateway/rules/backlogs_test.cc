#include "gateway/rules/backlogs.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <thread>

#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

class BacklogEpisodesTest : public testing::Test {
 protected:
  static constexpr char kText[] = "freezer.t > -15";
  static UtcMicros at(int minute) { return kEarliestPlausibleUtc + minute * UtcMicros{60'000'000}; }
  static PastEpisode episode(int minute) { return {at(minute), at(minute), at(minute + 5)}; }

  BacklogEpisodesTest() {
    ManagedRule rule{{}, rules::Condition::parse(kText), {"ops"}};
    rule.row.rule.name = key_.rule;
    rule.row.rule.condition = kText;
    rule.instances[key_.node];
    rules_.emplace(key_.rule, rule);
    report_.now.utc = at(300);
    restart();
  }
  void restart() {
    backlogs_.reset();
    report_.now.mono = steady_now();  // from which a restored backlog waits
    backlogs_ = std::make_unique<Backlogs>(
        folder_.path(), [this](const BacklogSearch&, const std::stop_token&) {
          ++searches_;
          if (std::exchange(reading_comes_, false)) backlogs_->note(key_.node, 0);
          if (fails_) return Result<BacklogEpisodes>(Error{Errc::timeout, "slow"});
          return Result(BacklogEpisodes{{{key_.node.to_string(), ""}, {"pond", stored_}}});
        });
  }
  void pass(int seconds) {
    for (int second = 0; second < seconds; ++second) {
      report_.now.utc += 1'000'000;
      report_.now.mono += std::chrono::seconds(1);
      do {
        backlogs_->update(rules_, [](const ManagedRule&) { return true; }, report_, notified_);
        std::this_thread::yield();
      } while (backlogs_->is_searching());
    }
  }
  void arrive(std::vector<PastEpisode> episodes) {
    stored_ = std::move(episodes);
    backlogs_->note(key_.node, at(1));
    pass(20);
  }
  // Records the end of the channel's episode with this number.
  void notify(int minute, std::int64_t count, Duration ago = {}) {
    notified_[{"ops", key_.rule, key_.node.to_string(), ""}] = {
        rules::State::ok,
        kText,
        "gateway",
        {at(minute), count, at(minute), at(minute + 5)},
        "",
        report_.now.utc - ago.count()};
    pass(1);
  }
  // Returns the minutes at which the episodes of a message would have begun.
  std::vector<std::int64_t> due() const {
    std::vector<std::int64_t> minutes;
    if (!backlogs_->found().contains(key_) || !backlogs_->is_settled(key_, report_.now.mono))
      return minutes;
    for (const PastEpisode& each : backlogs_->unheard(key_, "ops"))
      minutes.push_back((each.began - at(0)) / 60'000'000);
    return minutes;
  }

  const Backlogs::Key key_{"warm", NodeId{{1}}, ""};
  test::TempDir folder_;
  Backlogs::Rules rules_;
  node::NodeReport report_;
  fleet::NotifiedAlerts notified_;
  std::vector<PastEpisode> stored_;
  int searches_ = 0;
  bool fails_ = false;
  bool reading_comes_ = false;  // during the next search
  std::unique_ptr<Backlogs> backlogs_;
};

TEST_F(BacklogEpisodesTest, SearchesOnlyLateReadingsAndSeveralBatchesOnce) {
  backlogs_->note(key_.node, report_.now.utc);
  backlogs_->note(key_.node, 0);
  pass(60);
  for (int batch = 0; batch < 5; ++batch) {
    backlogs_->note(key_.node, at(batch + 1));
    pass(10);
  }
  EXPECT_EQ(searches_, 0);
  pass(60);
  EXPECT_EQ(searches_, 1);
}

TEST_F(BacklogEpisodesTest, KnowsEachMessageOfAChannelAlsoAfterARestart) {
  notify(20, 1);
  notify(60, 2);
  notify(100, 4);  // it also stands for the episode before it
  pass(120);
  restart();
  arrive({episode(10), episode(20), episode(40), episode(60), episode(70), episode(80),
          episode(100), episode(120)});
  EXPECT_THAT(due(), ElementsAre(10, 40, 70, 120));
  notified_[Backlogs::alert_key(key_, "ops")] = {
      rules::State::ok, kText, "gateway", {at(10), 4, at(120), at(125)}, "", report_.now.utc};
  pass(1);
  EXPECT_THAT(due(), IsEmpty());
}

TEST_F(BacklogEpisodesTest, RepeatsNothingThatOtherGatewaysMayHaveSentWhileItWasAway) {
  notify(60, 1, std::chrono::hours(1));
  arrive({episode(20), episode(60), episode(120)});
  EXPECT_THAT(due(), ElementsAre(120));
}

TEST_F(BacklogEpisodesTest, ForgetsNoMessageOfALongLife) {
  std::vector<PastEpisode> all;
  for (int count = 1; count < 25; ++count) {
    notify(10 * count, count);
    all.push_back(episode(10 * count));
  }
  arrive(all);
  EXPECT_THAT(due(), IsEmpty());
}

TEST_F(BacklogEpisodesTest, WaitsForTheBatchThatFillsAGap) {
  arrive({{at(20), at(20), at(299), "", true}});
  pass(60);
  EXPECT_THAT(due(), IsEmpty());
  arrive({episode(20)});
  EXPECT_THAT(due(), ElementsAre(20));
  arrive({{at(20), at(20), at(299), "", true}});
  pass(120);
  EXPECT_THAT(due(), ElementsAre(20)) << "the sensor may report changes only";
}

TEST_F(BacklogEpisodesTest, FindsTheEndOfAnEpisodeInAPresentReadingAfterARestart) {
  arrive({{at(20), at(20)}});
  pass(600);
  EXPECT_EQ(searches_, 1);
  restart();
  pass(600);
  stored_ = {episode(20)};
  backlogs_->note(key_.node, report_.now.utc);
  pass(5);
  EXPECT_THAT(due(), ElementsAre(20));
}

TEST_F(BacklogEpisodesTest, SearchesAgainIfAReadingComesDuringTheSearch) {
  reading_comes_ = true;
  arrive({{at(20), at(20)}});
  pass(600);
  EXPECT_EQ(searches_, 2);
}

TEST_F(BacklogEpisodesTest, AnOpenEpisodeWithoutAnAlertIsAProblemAndHoldsTheEndedOnesBack) {
  arrive({episode(10), {at(20), at(20)}});
  pass(60);
  EXPECT_THAT(backlogs_->problem("warm"), testing::HasSubstr("end in alarm"));
  EXPECT_THAT(due(), IsEmpty());
  arrive({episode(10), episode(20)});
  EXPECT_EQ(backlogs_->problem("warm"), "");
  EXPECT_THAT(due(), ElementsAre(10, 20));
}

TEST_F(BacklogEpisodesTest, TriesAgainAndThenSaysSo) {
  fails_ = true;
  arrive({});
  EXPECT_EQ(backlogs_->problem("warm"), "");
  pass(600);
  EXPECT_EQ(searches_, 3);
  EXPECT_THAT(backlogs_->problem("warm"), testing::HasSubstr("slow"));
}

}  // namespace
}  // namespace dunlin::gateway
