#include "gateway/sinks/prometheus/label_series.h"

#include <gtest/gtest.h>

#include <cmath>
#include <memory>
#include <string>

namespace dunlin::gateway::remote_write {
namespace {

class LabelSeriesTest : public testing::Test {
 protected:
  // Gives a device this label, and its replaced board, too. Returns the samples that follow.
  std::string at(UtcMicros seconds, const HeldLabel& label) {
    const SinkLabels wanted{{{"new", {"pond", false, {label}}}, {"old", {"pond", true, {label}}}}};
    if (labels_ == nullptr || *labels_ != wanted) labels_ = std::make_shared<SinkLabels>(wanted);
    sent_.clear();
    return series_.keep_up(labels_, seconds * 1'000'000).ok() ? sent_ : "error";
  }

  std::shared_ptr<const SinkLabels> labels_;
  std::string sent_;
  Result<std::optional<std::string>> answer_{std::nullopt};
  LabelSeries::Running running_;
  LabelSeries series_{[this](std::span<const Sample> samples) {
                        for (const Sample& each : samples) {
                          sent_ += each.labels->contains("north") ? "north" : "south";
                          sent_ += std::isnan(each.value) ? " ends " : " ";
                          sent_ += std::to_string(each.millis) + ";";
                        }
                        return answer_;
                      },
                      running_};
};

TEST_F(LabelSeriesTest, GoesOnEachMinuteWithoutReadings) {
  EXPECT_EQ(at(70, {"north"}), "north 60000;north 70000;");
  EXPECT_EQ(at(119, {"north"}), "");
  EXPECT_EQ(at(121, {"north"}), "north 120000;");
  EXPECT_EQ(at(122, {"north"}), "");
}

TEST_F(LabelSeriesTest, AMoveEndsTheOldSeriesAlsoAfterAFailure) {
  at(70, {"north"});
  const HeldLabel south{"south", 80'000'000};
  answer_ = Error{Errc::io, "down"};
  EXPECT_EQ(at(81, south), "error");
  answer_ = std::optional<std::string>();
  EXPECT_EQ(at(82, south), "south 82000;north ends 82000;");
  EXPECT_EQ(at(120, south), "south 120000;");
}

TEST_F(LabelSeriesTest, OnlyALastingRefusalIsAProblem) {
  answer_ = std::optional<std::string>("too many series");
  at(60, {"north"});
  at(120, {"north"});
  EXPECT_EQ(series_.problem(), "");
  at(180, {"north"});
  EXPECT_EQ(series_.problem(), "the labels of devices are missing: too many series");
  answer_ = std::optional<std::string>();
  at(240, {"north"});
  EXPECT_EQ(series_.problem(), "");
}

}  // namespace
}  // namespace dunlin::gateway::remote_write
