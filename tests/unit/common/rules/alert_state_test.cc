#include "common/rules/alert_state.h"

#include <gtest/gtest.h>

#include "common/fleet/alert_report.h"

namespace dunlin::rules {
namespace {

// Returns the next alert as "STATE ID", or "" if there is none.
std::string news(const AlertState& alert_state, const Alert& notified) {
  const auto alert = next_alert(alert_state, notified.evaluator, Duration(10), &notified);
  return alert ? state_name(alert->state) + " " + std::to_string(alert->episode.id) : "";
}

TEST(AlertState, SurvivesItsReport) {
  const AlertState alert_state{State::ok, "a.b > 1", {7, 2, 100, 200}, "0.5", "no output"};
  EXPECT_EQ(fleet::alert_state_from(fleet::report_of("warm", alert_state)), alert_state);
  EXPECT_EQ(fleet::alert_state_from({"rule", "warm", "ok", "", -1, "-5 x"}).episode, Episode());
}

TEST(AlertState, OfASeriesSurvivesItsReportAndIsWithdrawnWhenTheSeriesEnds) {
  const std::pair<std::string, AlertState> series{series_key({{"unit", "a\n\"b"}}),
                                                  {State::removed, "c", {7, 1}}};
  EXPECT_EQ(fleet::series_state_from(fleet::report_of("warm", series.first, series.second)),
            series);
  EXPECT_FALSE(fleet::series_state_from(fleet::report_of("warm", "{junk}", series.second)));
  EXPECT_EQ(news(series.second, {State::firing, "c", "device", {7}}), "withdrawn 7");
  EXPECT_EQ(news(series.second, {State::firing, "c", "device", {8}}), "");
}

TEST(AlertState, ADevicesAlertStatesAreAnnouncedOnceAndInOrder) {
  const Alert firing{State::firing, "c", "device", {7}}, ok{State::ok, "c", "device", {7, 1}};
  EXPECT_FALSE(next_alert({State::ok, "c"}, "device", {}, nullptr));
  EXPECT_EQ(next_alert({State::ok, "c", {7, 1}}, "device", {}, nullptr), ok);
  EXPECT_EQ(news({State::firing, "c", {7}}, firing), "");
  EXPECT_EQ(news({State::ok, "c", {7}}, firing), "ok 7");
  EXPECT_EQ(news({State::firing, "c", {8, 2}}, firing), "ok 7");
  EXPECT_EQ(news({State::firing, "c", {8, 2}}, ok), "firing 8");
  EXPECT_EQ(news({State::ok, "c", {9, 3}}, ok), "ok 9");
  EXPECT_EQ(news({State::firing, "c", {7}}, ok), "") << "this gateway lags behind";
  EXPECT_EQ(news({State::ok, "c", {6}}, firing), "");
  EXPECT_EQ(news({State::waiting, "c"}, firing), "");
  EXPECT_EQ(news({State::waiting, "changed"}, firing), "withdrawn 7");
}

TEST(AlertState, GatewaysAgreeDespiteDifferentStartTimes) {
  const Alert firing{State::firing, "c", "gateway", {100, 1, 100}};
  const Alert ok{State::ok, "c", "gateway", {100, 1, 100, 200}};
  EXPECT_EQ(news({State::firing, "c", {130, 1, 130}}, firing), "");
  EXPECT_EQ(news({.state = State::ok, .condition = "c", .last_ok_at = 90}, firing), "");
  EXPECT_EQ(news({.state = State::ok, .condition = "c", .last_ok_at = 200}, firing), "ok 100");
  EXPECT_EQ(news({State::ok, "c", {100, 1, 100, 105}}, firing), "ok 100") << "a late reading";
  EXPECT_EQ(news({State::ok, "c", {130, 1, 130, 200}}, ok), "");
  EXPECT_EQ(news({State::firing, "c", {300, 2, 300}}, ok), "firing 300");
}

TEST(AlertState, ADeviceThatForgotItsEpisodeWithdrawsIt) {
  const AlertState fresh{State::ok, "c", {9, 0}};
  EXPECT_EQ(news(fresh, {State::firing, "c", "device", {7, 1}}), "withdrawn 7");
  EXPECT_EQ(news({State::firing, "c", {9, 1}}, {State::firing, "c", "device", {7, 1}}),
            "withdrawn 7");
  EXPECT_EQ(news(fresh, {State::ok, "c", "device", {7, 1}}), "");
  EXPECT_FALSE(next_alert(fresh, "device", {}, nullptr));
}

TEST(AlertState, ARecordFromTheFutureHoldsNoMessageBack) {
  const Alert firing{State::firing, "c", "gateway", {9000, 1, 9000}};
  const Alert ok{State::ok, "c", "gateway", {9000, 1, 9000, 9100}};
  const auto state = [](const AlertState& alert_state, const Alert& notified) {
    const auto alert = next_alert(alert_state, "gateway", {}, &notified, 1000);
    return alert ? state_name(alert->state) : "";
  };
  EXPECT_EQ(state({State::firing, "c", {300, 1, 300}}, ok), "firing");
  EXPECT_EQ(state({State::ok, "c"}, firing), "ok");
  EXPECT_EQ(state({State::ok, "c"}, ok), "");
  EXPECT_EQ(state({State::firing, "c", firing.episode}, firing), "")
      << "this would repeat for ever";
}

}  // namespace
}  // namespace dunlin::rules
