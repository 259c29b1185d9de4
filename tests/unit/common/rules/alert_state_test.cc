#include "common/rules/alert_state.h"

#include <gtest/gtest.h>

namespace dunlin::manage {
namespace {

// Returns the next alert as "STATE ID", or "" if there is none.
std::string news(const AlertState& alert_state, const Alert& notified) {
  const auto alert = next_alert(alert_state, notified.evaluator, Duration(10), &notified);
  return alert ? alert->state + " " + std::to_string(alert->episode.id) : "";
}

TEST(AlertState, SurvivesItsReport) {
  const AlertState alert_state{"ok", "a.b > 1", {7, 2, 100, 200}, "0.5", "no output"};
  EXPECT_EQ(alert_state_from(report_of("warm", alert_state)), alert_state);
  EXPECT_EQ(alert_state_from({"rule", "warm", "ok", "", -1, "-5 x"}).episode, Episode());
}

TEST(AlertState, OfASeriesSurvivesItsReportAndIsWithdrawnWhenTheSeriesEnds) {
  const std::pair<std::string, AlertState> series{series_key({{"unit", "a\n\"b"}}),
                                                  {"removed", "c", {7, 1}}};
  EXPECT_EQ(series_state_from(report_of("warm", series.first, series.second)), series);
  EXPECT_FALSE(series_state_from(report_of("warm", "{junk}", series.second)));
  EXPECT_EQ(news(series.second, {"firing", "c", "device", {7}}), "withdrawn 7");
  EXPECT_EQ(news(series.second, {"firing", "c", "device", {8}}), "");
}

TEST(AlertState, ADevicesAlertStatesAreAnnouncedOnceAndInOrder) {
  const Alert firing{"firing", "c", "device", {7}}, ok{"ok", "c", "device", {7, 1}};
  EXPECT_FALSE(next_alert({"ok", "c"}, "device", {}, nullptr));
  EXPECT_EQ(next_alert({"ok", "c", {7, 1}}, "device", {}, nullptr), ok);
  EXPECT_EQ(news({"firing", "c", {7}}, firing), "");
  EXPECT_EQ(news({"ok", "c", {7}}, firing), "ok 7");
  EXPECT_EQ(news({"firing", "c", {8}}, firing), "ok 7");
  EXPECT_EQ(news({"firing", "c", {8, 2}}, ok), "firing 8");
  EXPECT_EQ(news({"ok", "c", {9, 3}}, ok), "ok 9");
  EXPECT_EQ(news({"firing", "c", {7}}, ok), "") << "this gateway lags behind";
  EXPECT_EQ(news({"ok", "c", {6}}, firing), "");
  EXPECT_EQ(news({"waiting", "c"}, firing), "");
  EXPECT_EQ(news({"waiting", "changed"}, firing), "withdrawn 7");
}

TEST(AlertState, GatewaysAgreeDespiteDifferentStartTimes) {
  const Alert firing{"firing", "c", "gateway", {100, 1, 100}};
  const Alert ok{"ok", "c", "gateway", {100, 1, 100, 200}};
  EXPECT_EQ(news({"firing", "c", {130, 1, 130}}, firing), "");
  EXPECT_EQ(news({.state = "ok", .condition = "c", .well_at = 90}, firing), "");
  EXPECT_EQ(news({.state = "ok", .condition = "c", .well_at = 200}, firing), "ok 100");
  EXPECT_EQ(news({"ok", "c", {130, 1, 130, 200}}, ok), "");
  EXPECT_EQ(news({"firing", "c", {300, 2, 300}}, ok), "firing 300");
}

TEST(AlertState, ADeviceThatForgotItsEpisodeOnlyEndsThatEpisode) {
  const AlertState fresh{"ok", "c", {9, 0}};
  EXPECT_EQ(news(fresh, {"firing", "c", "device", {7, 1}}), "ok 7");
  EXPECT_EQ(news(fresh, {"ok", "c", "device", {7, 1}}), "");
  EXPECT_FALSE(next_alert(fresh, "device", {}, nullptr));
}

TEST(AlertState, ARecordFromTheFutureHoldsNoMessageBack) {
  const Alert firing{"firing", "c", "gateway", {9000, 1, 9000}};
  const Alert ok{"ok", "c", "gateway", {9000, 1, 9000, 9100}};
  const auto state = [](const AlertState& alert_state, const Alert& notified) {
    return next_alert(alert_state, "gateway", {}, &notified, 1000).value_or(Alert()).state;
  };
  EXPECT_EQ(state({"firing", "c", {300, 1, 300}}, ok), "firing");
  EXPECT_EQ(state({"ok", "c"}, firing), "ok");
  EXPECT_EQ(state({"ok", "c"}, ok), "");
  EXPECT_EQ(state({"firing", "c", firing.episode}, firing), "") << "this would repeat for ever";
}

}  // namespace
}  // namespace dunlin::manage
