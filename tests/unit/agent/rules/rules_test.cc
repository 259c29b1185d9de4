#include "agent/rules/rules.h"

#include "common/base/time/wall_clock.h"
#include "common/fleet/alert_report.h"
#include "common/security/private_file.h"
#include "tests/support/eventually.h"
#include "tests/unit/agent/manage/managed_device.h"

namespace dunlin::agent {
namespace {

class DeviceRules : public ManagedDevice {
 protected:
  DeviceRules() { open(); }
  void start(const std::string& condition) {
    rules_.emplace(*device_).desire({.revision = 1, .state = {.rules = {{"warm", condition, ""}}}});
  }
  void measure(double temperature) {
    Rows rows(1);
    rows.begin_row(utc_now());
    rows.add_real(temperature);
    device_->sampler().on_readings()({"freezer", {{"t", FieldType::float64}}}, rows, false, false);
  }
  void measure(const std::string& unit, double temperature) {
    Rows rows(2);
    rows.begin_row(utc_now());
    rows.add_text(unit);
    rows.add_real(temperature);
    device_->sampler().on_readings()(
        {"freezer", {{"unit", FieldType::tag}, {"t", FieldType::float64}}}, rows, false, false);
  }
  // Writes one batch of points, each with its time and temperature.
  void write(const std::vector<std::pair<UtcMicros, double>>& points) {
    Rows rows(2);
    for (const auto& [time, temperature] : points) {
      rows.begin_row(time);
      rows.add_text("home");
      rows.add_real(temperature);
    }
    device_->sampler().on_readings()(
        {"freezer", {{"_db", FieldType::tag}, {"t", FieldType::float64}}}, rows, false, false);
  }
  bool reports(const std::string& states, const std::string& kind = "rule") {
    return test::eventually([&] {
      rules_->work();
      return reported(kind) == states;
    });
  }

  std::optional<Rules> rules_;
};

TEST_F(DeviceRules, AnEpisodeGoesOnAfterARestartUntilAReadingEndsIt) {
  start("freezer.t > -15");
  measure(-3);
  EXPECT_TRUE(reports("firing")) << reported("rule");
  start("freezer.t > -15");
  EXPECT_TRUE(reports("firing firing")) << reported("rule");
  measure(-20);
  EXPECT_TRUE(reports("firing firing ok")) << reported("rule");
}

TEST_F(DeviceRules, EachSeriesHasItsOwnDurationAndEpisodeAcrossRestarts) {
  const std::string condition = "freezer.t{unit!=oven} > -15 for 200ms";
  start(condition);
  ASSERT_TRUE(reports("waiting"));
  measure("left", -3);
  measure("oven", 200);
  measure("right", -20);
  start(condition);
  EXPECT_TRUE(reports("firing", "alert")) << reported("alert");
  start(condition);
  measure("right", -20);
  EXPECT_TRUE(reports("firing firing", "alert")) << reported("alert");
  measure("left", -20);
  EXPECT_TRUE(reports("firing firing ok", "alert")) << reported("alert");
}

TEST_F(DeviceRules, BeginsAnewWithADamagedFile) {
  ASSERT_TRUE(security::write_private_file(device_->file("alert_states"), "junk").ok());
  start("freezer.t > -15");
  measure(-3);
  EXPECT_TRUE(reports("firing")) << reported("rule");
}

TEST_F(DeviceRules, RepeatedAndReplacedPointsBeginNoEpisode) {
  const UtcMicros time = utc_now() - 60'000'000;
  const auto episodes = [&] {
    auto reader = query::Reader::open(device_->database().path()).value();
    const auto rows = reader.query(
        R"(SELECT data FROM "stream_@reports" WHERE kind = 'alert' ORDER BY time DESC LIMIT 1)",
        {});
    const std::string data = query::plain_text(rows.value().rows.at(0).at(0));
    return fleet::series_state_from({.data = data})->second.episode.count;
  };
  start("freezer.t > -15");
  for (int i = 0; i < 2; ++i) write({{time, -3}, {time + 1000, -2}, {time + 1000, -20}});
  write({{time - kUtcDay, -3}});
  ASSERT_TRUE(reports("ok", "alert")) << reported("alert");
  EXPECT_EQ(episodes(), 1);
  write({{time + 1000, -1}});
  EXPECT_TRUE(reports("ok firing", "alert")) << "a correction counts";
  EXPECT_EQ(episodes(), 2);
}

TEST_F(DeviceRules, AConditionThatTheDeviceCannotReadIsReported) {
  start("freezer.t ~ 3");
  EXPECT_TRUE(reports("broken")) << reported("rule");
}

}  // namespace
}  // namespace dunlin::agent
