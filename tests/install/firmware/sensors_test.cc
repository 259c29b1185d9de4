// QEMU has no I2C, SPI or 1-Wire sensors, so these tests inspect the files of the images.
#include <gmock/gmock.h>

#include "cli/image/inspect.h"
#include "common/inputs/hardware/chips.h"
#include "common/inputs/hardware/sysfs.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

class NamedSensors : public Firmware, public ::testing::WithParamInterface<std::string> {
 protected:
  void SetUp() override { begin_alone(GetParam()); }

  std::optional<int> attach(const std::string& inputs) {
    return run_program(
        {.program = built_program("dunlin-agent"),
         .args = {"attach", "--config", folder_.write("agent.toml", inputs), "--boot", boot_},
         .output_file = folder_.file("attach.log")},
        kBoot);
  }
  std::map<std::string, std::string> trees() const {
    std::map<std::string, std::string> all;
    for (const std::string& name : inputs::names_in(boot_)) {
      if (name.ends_with(".dtb")) all[boot_ + "/" + name] = text_of(boot_ + "/" + name);
    }
    return all;
  }

  static void expect_enabled(const std::string& tree) {
    SCOPED_TRACE(tree);
    const auto get = [&](const std::string& node, const std::string& property) {
      const std::string text = host::run({{"fdtget", "-d", "none", tree, node, property}}).value();
      return text.substr(0, text.size() - 1);
    };
    const std::string spi = "/soc/spi@7e204000", gpio = "/soc/gpio@7e200000";
    for (const std::string& node :
         {get("/aliases", "i2c1"), spi, spi + "/bme280@1", std::string("/dunlin-pin17")})
      EXPECT_THAT(get(node, "status"), testing::StartsWith("okay")) << node;
    for (const std::string& node :
         {spi + "/bme280@0", spi + "/bmp280@1", std::string("/dunlin-pin4")})
      EXPECT_THAT(get(node, "status"), testing::StartsWith("fail")) << node;
    EXPECT_EQ(get("/dunlin-pin17", "gpios"), get(gpio, "phandle") + " 17 6");
    EXPECT_EQ(get(spi, "pinctrl-0"), get(gpio + "/dunlin-spi", "phandle"));
    EXPECT_EQ(get(get("/aliases", "i2c1"), "pinctrl-0"), get(gpio + "/i2c1-gpio2", "phandle"));
  }

  const std::string boot_ = folder_.file("boot");
};

TEST_P(NamedSensors, ImageHasDriversAndDeviceTrees) {
  ASSERT_TRUE(build_image({}));
  const std::string root =
      folder_.write("root", image::read_release_files(image()).value().files.at("root").content);
  const std::string aliases =
      host::run({{"unsquashfs", "-cat", root, "usr/lib/modules/*/modules.alias"}}).value();
  std::vector<std::string> wanted = {"w1-family-0x28", "spi:bme280", "spi:bmp280"};
  for (const std::string& type : inputs::chip_types()) wanted.push_back("i2c:" + type);
  const bool is_pi = GetParam() == "raspberrypi-arm64";
  if (is_pi) wanted.insert(wanted.end(), {"Cw1-gpio", "Cbrcm,bcm2835-i2c", "Cbrcm,bcm2835-spi"});
  for (const std::string& alias : wanted)
    EXPECT_NE(aliases.find(alias + " "), aliases.npos) << alias;
  if (!is_pi) return;

  DUNLIN_ASSERT_OK(image::inspect_disk(image(), boot_));
  const auto original = trees();
  ASSERT_GE(original.size(), 8U);
  const std::string sensors =
      "[[input]]\ntype = 'ds18b20'\npin = 17\nsys = 'none'\n"
      "[[input]]\ntype = 'bme280'\nchip_select = 1\nsys = 'none'\n";
  EXPECT_EQ(attach(""), 0);
  EXPECT_EQ(attach(sensors), 10);
  EXPECT_EQ(attach(sensors), 1);
  for (const auto& [path, bytes] : trees()) {
    EXPECT_EQ(bytes.size(), original.at(path).size());
    expect_enabled(path);
  }
  EXPECT_EQ(attach(""), 10);
  EXPECT_TRUE(trees() == original);
}

INSTANTIATE_TEST_SUITE_P(Profiles, NamedSensors,
                         ::testing::Values("raspberrypi-arm64", "generic-arm64", "generic-armhf",
                                           "x86_64-pc"),
                         [](const auto& each) {
                           std::string name = each.param;
                           std::erase(name, '-');
                           return name;
                         });

}  // namespace
}  // namespace dunlin::test
