#include "agent/manage/rules.h"

#include "common/base/wall_clock.h"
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
    device_->sampler().on_readings()({"freezer", {{"t", FieldType::float64}}}, rows, false);
  }
  bool reports(const std::string& states) {
    return test::eventually([&] {
      rules_->work();
      return reported("rule") == states;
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

TEST_F(DeviceRules, AConditionThatTheDeviceCannotReadIsReported) {
  start("freezer.t ~ 3");
  EXPECT_TRUE(reports("broken")) << reported("rule");
}

}  // namespace
}  // namespace dunlin::agent
