#include "common/inputs/hardware/chips.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/base/os/files.h"
#include "common/inputs/hardware/attach.h"
#include "common/inputs/hardware/sysfs.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/sys_tree.h"

namespace dunlin::inputs {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

// A Raspberry Pi whose header is I2C bus 3.
class Chips : public ::testing::Test {
 protected:
  using Texts = std::map<std::string, std::string>;

  Chips() {
    sys_.write("firmware/devicetree/base/model", "Raspberry Pi 4 Model B");
    for (const char* name :
         {"i2c-1/new_device", "i2c-3/new_device", "i2c-3/delete_device", "../drivers_probe"})
      sys_.write(i2c_ + name, "");
    sys_.link(i2c_ + "i2c-3/of_node", "firmware/devicetree/base/soc/i2c@7e804000");
  }
  void plug(const std::string& type, const std::string& folder, const Texts& files) {
    const std::string device = i2c_ + folder.substr(0, folder.find('/'));
    std::filesystem::remove_all(sys_.path(device));
    sys_.write(i2c_ + folder, files);
    sys_.write(device + "/name", type);
  }
  std::string keys(const std::string& type, const std::string& more = "") const {
    return "type = '" + type + "'\ninterval = '10ms'\nsys = '" + sys_.root() + "'\n" + more + "\n";
  }
  // Returns the first reading, and then the first error. Numbers lack their decimal point.
  std::string read(const std::string& type, const std::string& more = "") {
    test::MadeInput made = test::make_input(keys(type, more));
    if (!made.errors.empty()) return made.errors[0];
    test::FakeSink sink;
    test::InputRun run(sink, std::move(made.input));
    EXPECT_TRUE(test::eventually([&] { return sink.rows() > 0 || sink.reports().size() > 4; }));
    const std::string line = sink.rows() > 0 ? sink.lines()[0] : "sensor=";
    return line.substr(line.find("sensor=") + 7) +
           (sink.reports().empty() ? "" : " ! " + sink.reports()[0].error.context);
  }
  int attach_to(const std::vector<std::string>& inputs, const Texts& remote = {}) {
    std::string text;
    for (const std::string& each : inputs) text += "[[input]]\n" + each;
    sys_.write("agent.toml", text);
    printed_.clear();
    return attach({sys_.path("agent.toml"), sys_.path("boot")}, remote,
                  [&](const std::string& line) { printed_ += line + "\n"; });
  }
  std::string written(const std::string& name) const { return read_label(sys_.path(i2c_ + name)); }
  static Texts air(const std::string& temperature, const std::string& humidity = "45123.046875") {
    return {{"in_temp_input", temperature},
            {"in_pressure_input", "100.653253906"},
            {"in_humidityrelative_input", humidity}};
  }

  test::SysTree sys_;
  const std::string i2c_ = "bus/i2c/devices/";
  std::string printed_;
};

TEST_F(Chips, EqualChipsKeepTheirSeries) {
  plug("bme280", "3-0076/iio:device1", air("21500"));
  plug("bme280", "3-0077/iio:device0", air("-3250"));
  plug("bmp280", "1-0076/iio:device2", air("1000"));
  sys_.write("bus/spi/devices/spi0.1/modalias", "spi:bmp280\n");
  sys_.write("bus/spi/devices/spi0.1/iio:device3", air("2000"));
  EXPECT_EQ(read("bme280"), "'0x76' temperature=2150 pressure=100653 humidity=4512");
  EXPECT_THAT(read("bme280", "address = 0x77"), HasSubstr("'0x77' temperature=-325 "));
  EXPECT_EQ(read("bmp280", "bus = 1"), "'1-0x76' temperature=100 pressure=100653");
  EXPECT_EQ(read("bmp280", "chip_select = 1"), "'spi0.1' temperature=200 pressure=100653");
  EXPECT_THAT(read("bmp280"), HasSubstr("is taken by"));
}

TEST_F(Chips, ReadsClimateAndLight) {
  for (const char* type : {"sht3x", "sht4x"}) {
    plug(type, "3-0044/hwmon/hwmon7", {{"temp1_input", "23456"}, {"humidity1_input", "51000"}});
    EXPECT_EQ(read(type), "'0x44' temperature=2346 humidity=5100");
  }
  plug("bh1750", "3-0023/iio:device0",
       {{"in_illuminance_raw", "120"}, {"in_illuminance_scale", "0.833333"}});
  EXPECT_EQ(read("bh1750"), "'0x23' illuminance=1000");
  sys_.write(i2c_ + "3-0023/iio:device0/in_illuminance_raw", "65535");
  EXPECT_THAT(read("bh1750"), HasSubstr("beyond the chip's range"));
  plug("bme280", "3-0076/iio:device1", air("21500", "0.000000000"));
  EXPECT_THAT(read("bme280"), ::testing::ContainsRegex("pressure=100653 ! humidity.*bmp280"));
}

TEST_F(Chips, CurrentFollowsTheShuntWithBothDrivers) {
  const std::string expected = "'0x40' voltage=12000 current=-250000 power=-3000000";
  plug("ina219", "3-0040/iio:device0",
       {{"in_voltage0_raw", "-2500"},
        {"in_voltage0_scale", "0.010000000"},
        {"in_voltage1_raw", "3000"},
        {"in_voltage1_scale", "4.000000000"}});
  EXPECT_EQ(read("ina219", "shunt_ohms = 0.1"), expected);
  plug("ina226", "3-0040/hwmon/hwmon0",
       {{"in1_input", "12000"}, {"curr1_input", "-50"}, {"shunt_resistor", "10000"}});
  EXPECT_EQ(read("ina226", "shunt_ohms = 0.002"), expected);
  sys_.write(i2c_ + "3-0040/hwmon/hwmon0/curr1_input", "8192");
  EXPECT_THAT(read("ina226", "shunt_ohms = 0.1"), HasSubstr("voltage=12000 ! current"));
  EXPECT_THAT(read("ina226"), HasSubstr("shunt_ohms: missing"));
}

TEST_F(Chips, ConverterGetsItsRangeAndDropsClippedValues) {
  Texts files;
  for (const std::string channel : {"0", "1", "2", "3"}) {
    files["in_voltage" + channel + "_raw"] = channel == "3" ? "32767" : "26400";
    files["in_voltage" + channel + "_scale"] = "0.062500000";
  }
  plug("ads1115", "3-0048/iio:device0", files);
  EXPECT_THAT(read("ads1115"), HasSubstr("another range"));
  EXPECT_EQ(attach_to({keys("ads1115")}), 0) << printed_;
  EXPECT_THAT(read("ads1115"), HasSubstr("a0=3300000 a1=3300000 a2=3300000 ! a3"));
  EXPECT_EQ(attach_to({keys("ads1115", "range_volts = 0.256")}), 0) << printed_;
  EXPECT_EQ(written("3-0048/iio:device0/in_voltage2_scale"), "0.007813");
}

TEST_F(Chips, AChipMayComeLate) {
  test::FakeSink sink;
  test::InputRun run(sink, test::make_input(keys("bme280")).input);
  ASSERT_TRUE(test::eventually([&] { return sink.reports().size() >= 3; }));
  EXPECT_EQ(attach_to({keys("bme280")}), 1);
  EXPECT_EQ(written("i2c-3/new_device"), "bme280 118");
  sys_.write(i2c_ + "3-0076/name", "bme280");
  EXPECT_EQ(attach_to({keys("bme280")}), 1);
  EXPECT_THAT(printed_, HasSubstr("check the wiring and the address (0x76 or 0x77)"));
  EXPECT_EQ(written("../drivers_probe"), "3-0076");
  plug("bme280", "3-0076/iio:device4", air("21500"));
  EXPECT_TRUE(test::eventually([&] { return sink.rows() > 0; }));
  sys_.write("bus/i2c/drivers_probe", "");
  EXPECT_EQ(attach_to({keys("bme280")}), 0);
  EXPECT_EQ(written("../drivers_probe"), "");
}

TEST_F(Chips, AttachReplacesOnlyKnownChipsThatNoInputUses) {
  plug("pca9548", "3-0076/channel-0", {});
  EXPECT_EQ(attach_to({keys("bmp280")}), 1);
  plug("bme280", "3-0076/iio:device0", air("21500"));
  EXPECT_EQ(attach_to({keys("bme280"), keys("bmp280")}), 1);
  EXPECT_EQ(written("i2c-3/delete_device") + written("i2c-3/new_device"), "");
  attach_to({keys("bmp280")});
  EXPECT_EQ(written("i2c-3/delete_device"), "118");
  EXPECT_EQ(written("i2c-3/new_device"), "bmp280 118");
}

TEST_F(Chips, RemoteSettingsReachOnlyKnownAddressesAndBuses) {
  attach_to({keys("sht3x")}, {{"input.sht3x.address", "0x45"}, {"input.sht3x.bus", "3"}});
  EXPECT_EQ(written("i2c-3/new_device"), "sht3x 69");
  attach_to({keys("sht3x")}, {{"input.sht3x.address", "0x50"}});
  EXPECT_EQ(written("i2c-3/new_device"), "sht3x 68");
  attach_to({keys("sht3x")}, {{"input.sht3x.bus", "1"}});
  EXPECT_THAT(printed_, HasSubstr("only a file on the device may name I2C bus 1"));
  EXPECT_EQ(written("i2c-1/new_device"), "");
}

TEST_F(Chips, OnlyFilesSwitchTheDeviceTree) {
  const auto tree = [](const std::string& status) {
    return status + '\0' + "dunlin:pin17" + '\0' + "fail" + '\0' + "dunlin:pin18" + '\0';
  };
  sys_.write("boot/board.dtb", tree("fail"));
  EXPECT_EQ(attach_to({keys("ds18b20", "pin = 17")}), 10);
  EXPECT_EQ(attach_to({keys("ds18b20", "pin = 17")}, {{"input.ds18b20.pin", "18"}}), 1);
  EXPECT_EQ(attach_to({"broken"}), 1);
  EXPECT_EQ(read_small_file(sys_.path("boot/board.dtb")).value(), tree("okay"));
  EXPECT_EQ(attach_to({}), 10);
  EXPECT_EQ(read_small_file(sys_.path("boot/board.dtb")).value(), tree("fail"));
}

TEST_F(Chips, ErrorsSayWhatToDo) {
  std::filesystem::remove_all(sys_.path(i2c_ + "i2c-3"));
  EXPECT_THAT(read("sht4x"), HasSubstr("`dtparam=i2c_arm=on` to /boot/firmware/config.txt"));
  EXPECT_THAT(read("bme280", "address = 76"), HasSubstr("should be 0x76 or 0x77"));
  EXPECT_THAT(read("bme280", "chip_select = 1"), HasSubstr("dtoverlay=anyspi,spi0-1"));
  EXPECT_THAT(read("ds18b20", "pin = 17"), HasSubstr("`dtoverlay=w1-gpio,gpiopin=17`"));
  sys_.write("firmware/devicetree/base/dunlin-pin4/status", "fail");
  EXPECT_THAT(read("ds18b20"), HasSubstr("dunlin.txt"));
}

TEST_F(Chips, OneInputReadsAllThermometers) {
  sys_.write("bus/platform/drivers/w1-gpio/onewire@11/of_node/gpios",
             std::string("\0\0\0\6\0\0\0\21\0\0\0\0", 12));
  EXPECT_THAT(read("ds18b20", "pin = 17"), HasSubstr("4.7 kOhm"));
  sys_.write("bus/w1/devices/28-0a/temperature", "");
  EXPECT_THAT(read("ds18b20", "pin = 17"), HasSubstr("does not answer"));
  sys_.write("bus/w1/devices/28-0a/temperature", "19500");
  EXPECT_EQ(read("ds18b20", "pin = 17\nnames = {28-0a = 'pond'}"), "'pond' temperature=19500");
  sys_.write("class/hwmon/hwmon0", Texts{{"name", "w1_slave_temp"}, {"temp1_input", "85000"}});
  sys_.write("class/hwmon/hwmon1", Texts{{"name", "cpu"}, {"temp1_input", "40000"}});
  EXPECT_EQ(read("hwmon", "tags = ['sensor']"), "'cpu' temp1=40000");
  auto two = config::Document::parse("input = [{type = 'ds18b20'}, {type = 'ds18b20'}]", "a", {});
  (void)read_inputs(two->root());
  EXPECT_THAT(two->errors(), ElementsAre(HasSubstr("pin = [4, 17]")));
}

}  // namespace
}  // namespace dunlin::inputs
