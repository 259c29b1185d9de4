
#include <gmock/gmock.h>

#include "cli/image/build.h"
#include "gateway/server/host/files.h"
#include "tests/support/temp_dir.h"

namespace dunlin::image {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

TEST(AgentSettings, SensorsThatNeedNoSettingsAreRead) {
  Profile profile;
  profile.sensors = {"iio", "modbus", "thermal"};
  const std::string text = agent_settings(profile);
  EXPECT_THAT(text, HasSubstr("type = \"iio\""));
  EXPECT_THAT(text, HasSubstr("type = \"thermal\""));
  EXPECT_THAT(text, Not(HasSubstr("modbus")));
  EXPECT_THAT(text, Not(HasSubstr("hwmon")));
}

TEST(AgentSettings, NoTemperatureIsReadTwice) {
  Profile profile;
  profile.sensors = {"thermal", "hwmon"};
  EXPECT_THAT(agent_settings(profile), HasSubstr("type = \"thermal\"\nhwmon = false\n"));
}

TEST(AgentSettings, RefusesInvalidSettings) {
  const test::TempDir folder;
  BuildOptions options;
  options.out = "a.img";
  options.settings = folder.file("missing.txt");
  EXPECT_EQ(build(options).error().code, Errc::not_found);
  options.settings = folder.write("head.txt", "name = pond\ntoken = short\n");
  EXPECT_THAT(build(options).error().context, HasSubstr("line 2: this is no token"));
  options.settings = folder.write("toml.txt", "name = pond\n[storage]\nmax_bytes = \n");
  EXPECT_THAT(build(options).error().context, HasSubstr("toml.txt:3:"));
}

TEST(ImageBuild, RefusesProgramsThatTheImageCannotRun) {
  const test::TempDir tree;
  const BuildOptions options{.profile = "qemu-armhf",
                             .profiles = DUNLIN_SOURCE_DIR "/firmware-profiles",
                             .programs = tree.path(),
                             .out = "a.img"};
  EXPECT_THAT(build(options).error().context, HasSubstr("has no package dunlin"));
  const std::string control = tree.file("dunlin/DEBIAN/control");
  ASSERT_TRUE(host::write_file(control, "Architecture: arm64\n").ok());
  EXPECT_THAT(build(options).error().context, HasSubstr("is not built for armhf"));
  ASSERT_TRUE(host::write_file(control, "Architecture: armhf\nDepends: libssl3 (>= 3.0)\n").ok());
  EXPECT_THAT(build(options).error().context, HasSubstr("runs only on Debian 12"));
}

}  // namespace
}  // namespace dunlin::image
