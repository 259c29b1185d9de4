#include "common/inputs/hardware/machine.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/inputs/hardware/serial_port.h"
#include "tests/support/sys_tree.h"

namespace dunlin::inputs {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class MachineTest : public ::testing::Test {
 protected:
  MachineTest() {
    for (const std::string name : {"ttyUSB0", "ttyUSB1", "ttyAMA0", "ttyS0", "ttyS1", "tty1"}) {
      tree_.write("dev/" + name, "");
      tree_.write("sys/class/tty/" + name + "/type", name == "ttyS1" ? "0\n" : "4\n");
    }
    tree_.write("sys/class/tty/console/active", "tty1 ttyS0\n");
    tree_.write("sys/usb", {{"manufacturer", "FTDI"}, {"product", "FT232R"}});
    tree_.link("sys/class/tty/ttyUSB0/device", "sys/usb/interface/ttyUSB0");
    link("serial/by-id/usb-FTDI", "../../ttyUSB0");
    link("serial/by-path/left", "../../ttyUSB0");
    link("serial/by-id/usb-twins", "ambiguous");
    link("serial/by-path/right", "../../ttyUSB1");
    link("serial0", "ttyAMA0");
    link("serial1", "ttyS0");
  }
  void link(const std::string& name, const std::string& to) const {
    const std::filesystem::path path = tree_.path("dev/" + name);
    std::filesystem::create_directories(path.parent_path());
    std::filesystem::create_symlink(to, path);
  }
  static std::vector<std::string> texts(const std::vector<Connector>& connectors) {
    std::vector<std::string> all;
    for (const Connector& each : connectors) all.push_back(each.value + ": " + each.label);
    return all;
  }
  test::SysTree tree_;
};

TEST_F(MachineTest, OffersItsConnectorsByTheirStableNames) {
  tree_.write("etc/os-release", "NAME=x\nPRETTY_NAME=\"Debian 12\"\n");
  tree_.write("proc/uptime", "90.55 12.00\n");
  tree_.write("sys/firmware/devicetree/base/model", std::string("Raspberry Pi 4") + '\0');
  tree_.write("sys/bus/w1/devices/28-0000075c0a1f/name", "");
  tree_.write("sys/bus/w1/devices/w1_bus_master1/name", "");
  tree_.link("sys/bus/i2c/devices/i2c-1/of_node", "sys/soc/i2c@7e804000");
  tree_.write("sys/bus/i2c/devices/i2c-20/name", "HDMI\n");
  tree_.write("sys/bus/i2c/devices/i2c-3/name", "CP2112\n");
  const Machine machine = describe_machine(tree_.root());
  EXPECT_THAT(texts(machine.serial_ports),
              ElementsAre("/dev/serial/by-id/usb-FTDI: FTDI FT232R",
                          "/dev/serial/by-path/right: Serial port ttyUSB1",
                          "/dev/ttyAMA0: Serial port ttyAMA0"));
  EXPECT_THAT(texts(machine.w1_probes), ElementsAre("28-0000075c0a1f: DS18B20"));
  EXPECT_THAT(texts(machine.i2c_buses), ElementsAre("1: GPIO header", "3: CP2112"));
  EXPECT_THAT(machine.system, ::testing::StartsWith("Debian 12, Linux "));
  EXPECT_EQ(machine.board, "Raspberry Pi 4");
  EXPECT_EQ(machine.uptime, std::chrono::seconds(90));
}

TEST_F(MachineTest, AcceptsAnyNameOfAnOfferedPortAndNothingElse) {
  for (const char* name : {"/dev/ttyUSB0", "/dev/serial/by-path/left", "/dev/serial0"})
    EXPECT_TRUE(check_port_offered(name, tree_.root()).ok()) << name;
  for (const char* name : {"/dev/ttyS0", "/dev/serial1", "/dev/ttyS1", "/dev/tty1", "/dev/ttyUSB7",
                           "/dev/serial/by-id/usb-twins"}) {
    const Result<void> offered = check_port_offered(name, tree_.root());
    ASSERT_FALSE(offered.ok()) << name;
    EXPECT_THAT(offered.error().context, HasSubstr("it has /dev/serial/by-id/usb-FTDI, "));
  }
}

TEST(RemoteSerialPort, MustHaveTheNameOfOneAndBeOffered) {
  const test::TempDir folder;
  const std::string file = folder.write("a.toml", "[[input]]\ntype = 'serial'\n");
  const auto opened = [&](const std::string& name) -> std::string {
    auto document = config::Document::load({file, {}, {{"input.serial.port", name}}}).value();
    config::Table table = document.root().tables("input").at(0);
    (void)table.text("type");
    const SerialPort port = SerialPort::from(table);
    return document.errors().empty() ? port.claim().error().context : document.errors()[0];
  };
  EXPECT_THAT(opened("/dev/ttyUSB777"), HasSubstr("offers no such serial port"));
  for (const char* name : {"/etc/shadow", "/dev/tty1", "/dev/console", "/dev/pts/0", "ttyUSB0",
                           "/dev/serial/by-id/../../sda", "/dev/serial/by-id/..", "/dev/ttyS0/x"})
    EXPECT_THAT(opened(name), HasSubstr("should be a serial port")) << name;
}

}  // namespace
}  // namespace dunlin::inputs
