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

}  // namespace
}  // namespace dunlin::gateway
