#include "common/rules/series_table.h"

#include <gmock/gmock.h>

namespace dunlin::manage {
namespace {

class SeriesTableTest : public testing::Test {
 protected:
  struct Series : WatchedSeries {};
  static constexpr std::size_t kBytes = 100'000;
  static constexpr std::int64_t kDay = 86'400;

  void watch(const char* condition) { table_.emplace(Condition::parse(condition).value(), kBytes); }
  // Returns whether the table has room for the reading.
  bool hear(std::int64_t second, const std::string& plate, bool met = false) {
    const std::int64_t now = second * 1'000'000;
    Series* const series = table_->hear(series_key({{"lane", "1"}, {"plate", plate}}), met, now);
    if (series != nullptr) series->watch.take(now, met, now);
    return series != nullptr;
  }
  // Returns the plates for which the rule fires.
  std::vector<std::string> firing(std::int64_t second) {
    table_->sweep(second * 1'000'000);
    std::vector<std::string> plates;
    for (auto& [key, series] : *table_) {
      series.unreported = false;
      series.watch.pass(second * 1'000'000);
      if (series.watch.firing()) plates.push_back(tags_of_series(key).at(1).second);
    }
    EXPECT_LE(table_->bytes(), kBytes);
    return plates;
  }

  std::optional<SeriesTable<Series>> table_;
};

TEST_F(SeriesTableTest, ASilenceFiresForFewPassingCarsAndForEachEstablishedSensor) {
  watch("road missing for 10s");
  for (std::int64_t second = 0; second < 100; ++second) {
    if (second < 50) {
      ASSERT_TRUE(hear(second, "sensor"));
    }
    for (int car = 0; car < 100 && second > 10; ++car)
      hear(second, std::to_string(second * 100 + car));
    firing(second);
  }
  EXPECT_THAT(firing(200), testing::AllOf(testing::Contains("sensor"), testing::SizeIs(21)));
  EXPECT_THAT(table_->problem(),
              testing::AllOf(testing::HasSubstr("road"), testing::HasSubstr("the tag plate")));
  EXPECT_THAT(firing(2 * kDay), testing::ElementsAre("sensor"));
  EXPECT_EQ(table_->problem(), "");
  EXPECT_THAT(firing(8 * kDay), testing::IsEmpty());
  firing(8 * kDay + 1);
  EXPECT_EQ(table_->bytes(), 0U);
}

TEST_F(SeriesTableTest, SeriesThatDoNotMeetAComparisonLeaveRoom) {
  watch("road.speed > 100");
  for (int car = 0; car < 5000; ++car) hear(1, std::to_string(car));
  EXPECT_TRUE(hear(2, "fast", true));
  EXPECT_THAT(firing(3), testing::ElementsAre("fast"));
  EXPECT_EQ(table_->problem(), "");
  EXPECT_THAT(firing(30 * kDay), testing::ElementsAre("fast")) << "the last reading still counts";
}

TEST_F(SeriesTableTest, AnEstablishedSensorGoesOnWhileFiringCarsFillTheTable) {
  watch("road.speed > 100");
  for (const std::int64_t second : {1, 5}) hear(second, "sensor");
  for (std::int64_t second = 6; second < 20; ++second) {
    for (int car = 0; car < 100; ++car) hear(second, std::to_string(second * 100 + car), true);
    firing(second);
  }
  EXPECT_NE(table_->problem(), "");
  EXPECT_TRUE(hear(20, "sensor", true));
  EXPECT_FALSE(hear(2 * kDay, "a new car", true));
  EXPECT_THAT(firing(2 * kDay), testing::ElementsAre("sensor"));
}

}  // namespace
}  // namespace dunlin::manage
