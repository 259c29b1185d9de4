#include "agent/manage/input_reports.h"

#include <gtest/gtest.h>

namespace dunlin::agent {
namespace {

// Returns the number of reports in a day, if the input has the state `at(tick)` every ten seconds.
int input_reports_in_a_day(const std::function<fleet::InputState(int)>& at) {
  InputReportPolicy policy;
  fleet::InputStates known{{"a", "csv"}};
  int reports = 0;
  for (int tick = 0; tick < 8640; ++tick) {
    const fleet::InputStates present{at(tick)};
    if (!policy.take(known, reports == 0, present, Instant() + tick * std::chrono::seconds(10)))
      continue;
    known = present;
    reports += 1;
  }
  return reports;
}

TEST(InputReportPolicyTest, ReportsOnlyChangesAndLimitsTheirRate) {
  using fleet::InputState;
  const auto works = [](int) { return InputState{"a", "csv"}; };
  const auto ends = [](int) { return InputState{"a", "csv", "ended"}; };
  const auto fails = [](int) { return InputState{"a", "csv", "failing", "no file"}; };
  const auto errs = [](int tick) { return InputState{"a", "csv", "ok", std::to_string(tick)}; };
  const auto flaps = [](int tick) {
    return InputState{"a", "csv", tick % 2 == 0 ? "failing" : "ok", "no file"};
  };
  EXPECT_EQ(input_reports_in_a_day(works), 0);
  EXPECT_EQ(input_reports_in_a_day(ends), 0);
  const auto waits_for = [](int ticks) {
    return [=](int tick) { return InputState{"a", "csv", tick < ticks ? "waiting" : "ok"}; };
  };
  EXPECT_EQ(input_reports_in_a_day(waits_for(1)), 0);
  EXPECT_EQ(input_reports_in_a_day(waits_for(30)), 2);
  EXPECT_EQ(input_reports_in_a_day(fails), 1);
  EXPECT_EQ(input_reports_in_a_day(errs), 24);
  EXPECT_EQ(input_reports_in_a_day(flaps), 10 + 47);
}

}  // namespace
}  // namespace dunlin::agent
