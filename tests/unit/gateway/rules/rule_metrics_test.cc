#include "gateway/rules/rule_metrics.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

TEST(RuleMetrics, ARuleThatFiresEverywhereHidesNoOther) {
  RuleMetrics metrics;
  metrics.set({{"battery", "a", 1}, {"battery", "b", 1}, {"battery", "c", 1}, {"smoke", "c", 2}},
              2);
  telemetry::MetricsPage page;
  metrics.add_to(page);
  const auto& firing = page.families.front().samples;
  ASSERT_EQ(firing.size(), 2U);
  EXPECT_EQ(firing[1].first, 2);
  EXPECT_EQ(firing[1].second, (telemetry::MetricsPage::Labels{{"rule", "smoke"}, {"node", "c"}}));
  EXPECT_EQ(page.families.back().samples.at(0).first, 2);
}

TEST(NewEpisodes, ShowsEachEpisodeOnceAndNoneOfAFormerRun) {
  NewEpisodes episodes;
  Instant now{};
  const auto shows = [&](const std::string& rule, const NewEpisodes::Newest& newest) {
    now += NewEpisodes::kShownFor;
    episodes.observe({rule, NodeId()}, newest, now);
    return episodes.shown(now + std::chrono::minutes(4)).size() == 1;
  };
  EXPECT_FALSE(shows("leak", {.id = 5}));
  EXPECT_TRUE(shows("leak", {.id = 6}));
  EXPECT_FALSE(shows("leak", {.id = 0}));  // a rename, and its undo
  EXPECT_FALSE(shows("leak", {.id = 6}));
  EXPECT_FALSE(shows("leak", {.id = 7, .is_due = false}));  // a silence, and its end
  EXPECT_FALSE(shows("leak", {.id = 7}));
  EXPECT_TRUE(shows("smoke", {.id = 8, .is_of_this_run = true}));
  EXPECT_FALSE(shows("smoke", {.id = 8, .is_of_this_run = true}));
}

}  // namespace
}  // namespace dunlin::gateway
