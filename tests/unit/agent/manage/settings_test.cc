#include "agent/manage/settings.h"

#include "common/base/telemetry/log.h"
#include "tests/unit/agent/manage/managed_device.h"

namespace dunlin::agent {
namespace {

class SettingsTrial : public ManagedDevice {
 protected:
  SettingsTrial() { restart(); }
  ~SettingsTrial() override { telemetry::set_level(level_before_); }

  void restart() {
    settings_.reset();
    boot();
    settings_.emplace(*device_);
    open();
  }
  void want(const fleet::Settings& settings) {
    settings_->desire({.state = {.settings = settings, .settings_time = ++time_}});
    settings_->work();
  }
  const LogDatabaseOptions& options() { return device_->config().node.database; }

  const telemetry::Level level_before_ = telemetry::detail::level;
  UtcMicros time_ = 0;
  std::optional<RemoteSettings> settings_;
};

TEST_F(SettingsTrial, TheLogLevelChangesWhileTheDatabaseStaysOpen) {
  want({{"log.level", "error"}});
  EXPECT_FALSE(device_->reopening());
  EXPECT_FALSE(telemetry::enabled(telemetry::Level::warn));
  EXPECT_EQ(reported("settings"), "trying");
  want({{"log.level", "error"}, {"storage.max_bytes", "40MiB"}});
  EXPECT_TRUE(device_->reopening());
}

TEST_F(SettingsTrial, AWrongSettingIsRefusedWithAllOthers) {
  want({{"log.level", "loud"}, {"storage.max_bytes", "40MiB"}});
  EXPECT_EQ(reported("settings"), "refused");
  EXPECT_FALSE(device_->reopening());
  EXPECT_NE(options().bytes_max, 40U << 20);
}

TEST_F(SettingsTrial, TheThirdRestartRevertsIt) {
  want({{"storage.max_bytes", "40MiB"}});
  for (const bool goes_on : {true, true, false}) {
    restart();
    EXPECT_EQ(options().bytes_max == 40U << 20, goes_on);
  }
  settings_->work();
  EXPECT_EQ(reported("settings"), "reverted");
}

TEST_F(SettingsTrial, RevertedBrokerSettingsDoNotReturnWithAnotherChange) {
  want({{"broker.username", "wrong"}});
  EXPECT_EQ(options().transport.username, "wrong");
  EXPECT_TRUE(settings_->revert("no gateway answered"));
  want({{"broker.username", "wrong"}, {"log.level", "warn"}});
  EXPECT_EQ(options().transport.username, "");
}

}  // namespace
}  // namespace dunlin::agent
