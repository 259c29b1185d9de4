#include "common/query/counter_course.h"

#include <gtest/gtest.h>

#include "gateway/retention/rollup_builder.h"

namespace dunlin::query {
namespace {

std::vector<Rollup> rollups_of_a_day(const std::function<std::int64_t(std::int64_t)>& of_minute) {
  std::vector<gateway::TimedValue> values;
  values.reserve(1440);
  for (std::int64_t minute = 0; minute < 1440; ++minute)
    values.push_back({minute * 60'000'000, Datum::of_integer(of_minute(minute))});
  return gateway::roll_up_values(std::move(values));
}

TEST(CounterCourse, FindsTheExpiredHourOfAnExchangeAndPassesOverADropout) {
  CounterCourse course(kAllTimes);
  for (const Rollup& each : rollups_of_a_day([](std::int64_t minute) {
         return minute >= 100 && minute < 130 ? 0 : 8000 + minute + (minute > 630 ? 50 : 0);
       }))
    course.add(each);
  course.finish();
  const CounterStep step = course.largest_step(false).value_or(CounterStep());
  EXPECT_EQ(start_of_hour(step.times.first), 10 * kHourMicros);
  EXPECT_EQ(step.amount, 59 + 50);
  EXPECT_EQ(course.largest_step(true).value_or(CounterStep()).amount, 8130);
}

TEST(CounterCourse, RollupsKeepTheValuesOfADetour) {
  CounterCourse course(kAllTimes);
  for (const Rollup& each : rollups_of_a_day([](std::int64_t minute) {
         return (8000 + minute) * (minute >= 100 && minute < 105 ? 10 : 1);
       }))
    course.add(each);
  course.finish();
  const auto amount_until = [&course](std::int64_t minute, double from, double to) {
    return course.amount_in_dropout({{(minute - 1) * 60'000'000, minute * 60'000'000}, from, to});
  };
  EXPECT_EQ(amount_until(100, 8099, 81000), 0.0);
  EXPECT_EQ(amount_until(102, 81010, 81020), 0.0);
  EXPECT_EQ(amount_until(105, 81040, 8105), 6.0);
}

TEST(CounterCourse, PowerThatSwitchesKeepsOneRollupForEachHour) {
  const auto heater = [](std::int64_t minute) { return minute % 20 < 8 ? 2000 : 0; };
  EXPECT_LT(rollups_of_a_day(heater).size(), 24U + 20);
}

}  // namespace
}  // namespace dunlin::query
