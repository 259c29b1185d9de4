#include "common/inputs/sampling/silent_series.h"

#include <gmock/gmock.h>

namespace dunlin::inputs {
namespace {

class SilentSeriesTest : public testing::Test {
 protected:
  static Instant at(int minute) { return Instant(std::chrono::minutes(minute)); }
  void reports(int minute, const std::string& unit) {
    Rows rows(2);
    rows.begin_row(0);
    rows.add_text(unit);
    rows.add_real(-20);
    series_.take({"freezer", {{"unit", FieldType::tag}, {"t", FieldType::float64}}}, rows,
                 at(minute));
  }
  std::string causes(int minute) {
    std::string text;
    for (const Problem& problem : series_.check(at(minute))) text += problem.cause;
    return text;
  }

  SilentSeries series_;
};

TEST_F(SilentSeriesTest, NamesOneFreezerOfTwoUntilItReturnsOrIsForgotten) {
  for (const int minute : {0, 20}) reports(minute, "left");
  reports(21, "visitor");
  for (const int minute : {0, 20, 70}) reports(minute, "right");
  EXPECT_EQ(causes(80), "");
  EXPECT_EQ(causes(90),
            "1 series has had no reading for more than an hour: \"freezer\" with \"unit=left\".");
  EXPECT_EQ(causes(200), "") << "the whole stream is silent, which is another problem";
  reports(201, "left");
  EXPECT_THAT(causes(202), testing::HasSubstr("unit=right"));
  reports(8 * 24 * 60, "left");
  EXPECT_EQ(causes(8 * 24 * 60), "");
}

TEST_F(SilentSeriesTest, PassingCarsAreNotSilentAndDisplaceNoSensor) {
  for (const int minute : {0, 20}) reports(minute, "left");
  for (int minute = 21; minute < 100; ++minute) {
    for (int car = 0; car < 400; ++car) reports(minute, std::to_string(minute * 400 + car));
    causes(minute);
  }
  EXPECT_THAT(causes(100),
              testing::AllOf(testing::StartsWith("1 series has"), testing::HasSubstr("unit=left"),
                             testing::HasSubstr("The tag \"unit\" has the most")));
}

}  // namespace
}  // namespace dunlin::inputs
