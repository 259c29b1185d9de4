#include "gateway/labels/label_metrics.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace dunlin::gateway {
namespace {

TEST(LabelMetrics, AtTheLimitADeviceWithManyLabelsLosesItsLastOnes) {
  const FleetLabels labels{{{"a", {{"x"}, {"y"}, {"z"}}}, {"b", {{"z"}}}}, {}};
  telemetry::MetricsPage page;
  add_label_metrics(page, labels, 3);
  std::string listed;
  for (const auto& [value, of] : page.families.at(0).samples)
    listed += of.at(0).second + of.at(1).second + " ";
  EXPECT_EQ(listed, "ax bz ay ");
  EXPECT_EQ(page.families.at(1).samples.at(0).first, 1);
}

}  // namespace
}  // namespace dunlin::gateway
