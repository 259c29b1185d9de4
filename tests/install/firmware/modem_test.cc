// An image uses USB modems that act as network cards, and switches those that start as a disk.
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

class Modem : public Firmware {
 protected:
  void SetUp() override { begin("qemu-arm64"); }

  // Tells usb_modeswitch that QEMU's USB disk is a modem.
  void add_recipe() {
    const std::string copy = folder_.file("profiles");
    std::filesystem::copy(profiles_, copy, std::filesystem::copy_options::recursive);
    profiles_ = copy;
    const std::string recipes = copy + "/base/root/usr/share/usb_modeswitch";
    std::filesystem::create_directories(recipes);
    folder_.write("46f4:0001", "StandardEject=1\n");
    DUNLIN_ASSERT_OK(host::run(
        {{"tar", "-czf", recipes + "/configPack.tar.gz", "-C", folder_.file(""), "46f4:0001"}}));
  }
};

TEST_F(Modem, IsSwitchedAndCarriesTheReadings) {
  add_recipe();
  ASSERT_TRUE(build_image({"--bundle", bundle("device")}));
  // The option -set moves the built-in card into a network from which nothing can be reached.
  DUNLIN_ASSERT_OK(
      machine_->start({"--", "-set", "netdev.net.restrict=on", "-set", "netdev.net.net=10.9.9.0/24",
                       "-device", "qemu-xhci", "-netdev", "user,id=mobile", "-device",
                       "usb-net,netdev=mobile", "-drive", "if=none,id=drivers,driver=null-co",
                       "-device", "usb-storage,drive=drivers", "-trace", "scsi_req_parsed"}));
  EXPECT_TRUE(eventually([&] { return has_readings(1); }, kBoot)) << explain();
  EXPECT_NE(machine_->console().find("usb0 has 10.0.2."), std::string::npos) << explain();
  // The SCSI command 27 ejects the disk.
  EXPECT_TRUE(eventually(
      [&] { return machine_->console().find(" command 27 ") != std::string::npos; }, kBoot))
      << explain();
}

}  // namespace
}  // namespace dunlin::test
