// Boots the image of the Raspberry Pi in QEMU's machine raspi3b. QEMU cannot run the board's
// firmware, so the test takes U-Boot and the device tree from the image, as the firmware would.
#include <gmock/gmock.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>
#include <thread>

#include "agent/updater/boot_files.h"
#include "cli/image/inspect.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

class RaspberryPi : public Firmware {
 protected:
  // `edit` is a script of sed for the files of the class.
  void flash(const std::vector<std::string>& options, const std::string& edit = "") {
    if (HasFatalFailure()) return;
    const std::string original = std::exchange(profiles_, folder_.file("profiles"));
    std::filesystem::copy(original, profiles_, std::filesystem::copy_options::recursive);
    // QEMU resets the board as soon as its watchdog starts, so the kernel's software watchdog takes
    // its place. The console moves from the screen to the serial port of the Bluetooth chip.
    const std::string own = profiles_ + "/" + profile_ + "/";
    DUNLIN_ASSERT_OK(
        host::run({{"sed", "-i", R"(s/"bcm2835_wdt"/"softdog", &/; s/"tty1"/"ttyAMA0"/;)" + edit,
                    own + "image.toml", own + "profile.toml"}}));
    ASSERT_TRUE(build_image(options));
    DUNLIN_ASSERT_OK(image::decompress(image(), machine_->disk()));
  }

  void flash_with_bundle() {
    begin("raspberrypi-arm64");
    settings_ = "# The inputs of the image are enough.\n";
    flash({"--bundle", bundle("device")});
  }
  void joins(const std::string& profile, const std::string& edit = "") {
    ASSERT_NO_FATAL_FAILURE(begin_alone(profile));
    ASSERT_NO_FATAL_FAILURE(start_server("coast"));
    settings_ = "token = " + at_authority({"fleet", "token", "pond"});
    ASSERT_NO_FATAL_FAILURE(flash({}, edit));
    DUNLIN_ASSERT_OK(switch_on());
    ASSERT_TRUE(comes_true([&] {
      return machine_->console().find("Connected to the gateway.") != std::string::npos;
    }));
    EXPECT_TRUE(comes_true([&] {
      const auto rows = host::run({{"env", built_program("dunlin"), "sql", "--data-dir",
                                    server_dir_ + "/gateway", "SELECT DISTINCT device FROM host"}});
      return rows.ok() && rows->find("pond") != std::string::npos;
    }));
  }

  Result<std::string> boot_file(const std::string& name) const {
    return host::run({{"mtype", "-i", machine_->boot_slot(), "::" + name}});
  }

  // Changes the card as two updates would. Slot b is kept, and slot a waits for its trial with a
  // broken root.
  Result<void> install_broken_update() {
    const std::string boot = machine_->boot_slot();
    DUNLIN_TRY(host::run({{"mcopy", "-i", boot, "-s", "::a", folder_.file("b")}}));
    DUNLIN_TRY(host::run({{"mcopy", "-i", boot, "-s", folder_.file("b"), "::"}}));
    auto texts = updater::BootFiles{updater::Loader::u_boot, "a", {}, {}}.tried();
    DUNLIN_ASSIGN(const std::string arguments, boot_file("a/arguments.env"));
    texts["b/arguments.env"] = arguments.substr(0, arguments.rfind('=')) + "=b\n";
    texts[updater::kRecordFile] = "rollout=1\nslot=a\nstate=installed\n";
    for (const auto& [name, text] : texts)
      DUNLIN_TRY(
          host::run({{"mcopy", "-i", boot, "-o", folder_.write("text", text), "::" + name}}));

    DUNLIN_ASSIGN(const image::Layout layout, image::read_layout(image()));
    const host::Extent a = layout.partitions[image::Layout::root_a];
    const host::Extent b = layout.partitions[image::Layout::root_b];
    DUNLIN_ASSIGN(const std::string root, host::read_file(image(), a));
    std::fstream disk(machine_->disk(), std::ios::binary | std::ios::in | std::ios::out);
    disk.seekp(static_cast<std::streamoff>(b.offset)) << root;
    disk.seekp(static_cast<std::streamoff>(a.offset)) << "broken";
    if (!disk.flush()) return {Errc::io, "cannot write " + machine_->disk()};
    return {};
  }

  Result<void> switch_on() {
    const std::string loader = folder_.file("u-boot.bin"), tree = folder_.file("board.dtb");
    DUNLIN_TRY(host::run({{"mcopy", "-i", machine_->boot_slot(), "::u-boot.bin", loader}}));
    DUNLIN_TRY(host::run({{"mcopy", "-i", machine_->boot_slot(), "::bcm2837-rpi-3-b.dtb", tree}}));
    DUNLIN_TRY(host::run({{"fdtput", "-r", tree, "/soc/serial@7e201000/bluetooth"}}));
    // QEMU announces a USB device only once. Linux accepts the status "ok", but U-Boot skips it.
    DUNLIN_TRY(host::run({{"fdtput", "-t", "s", tree, "/soc/usb@7e980000", "status", "ok"}}));
    std::filesystem::resize_file(machine_->disk(), 1ULL << 31);  // QEMU needs a power of two
    // QEMU reads a card sector by sector, which is much faster with io_uring.
    const bool has_io_uring = ::syscall(SYS_io_uring_setup, 0, nullptr) < 0 && errno == EFAULT;
    const std::string card =
        "if=sd,format=raw,file=" + machine_->disk() + (has_io_uring ? ",aio=io_uring" : "");
    DUNLIN_ASSIGN(qemu_,
                  ChildProcess::start({.program = "qemu-system-aarch64",
                                       .args = {"-machine", "raspi3b",
                                                "-accel",   "tcg,thread=single",
                                                "-kernel",  loader,
                                                "-dtb",     tree,
                                                "-drive",   card,
                                                "-display", "none",
                                                "-serial",  "file:" + folder_.file("console.log"),
                                                "-serial",  "stdio",
                                                "-netdev",  "user,id=net",
                                                "-device",  "usb-net,netdev=net"},
                                       .output_file = pins_,
                                       .stdin_pipe = true}));
    return {};
  }

  // Waits for a condition. Meanwhile a sensor on the board's serial pins
  // sends a number and the byte of Ctrl-C twice a second, also during each boot.
  testing::AssertionResult comes_true(const std::function<bool()>& arrived) {
    const auto ended = [&] {
      if (arrived() || !qemu_.running() || !qemu_.write_stdin("\x03\n7\n")) return true;
      std::this_thread::sleep_for(std::chrono::milliseconds(500));  // paces the serial input
      return false;
    };
    if (eventually(ended, 8 * kBoot) && arrived()) return testing::AssertionSuccess();
    return testing::AssertionFailure() << "U-Boot: " << text_of(pins_) << "\n" << explain();
  }

  // Returns the slots that U-Boot has started, in order.
  std::string booted() const {
    const std::string text = text_of(pins_), mark = "boot: starting slot ";
    std::string slots;
    for (std::size_t at = 0; (at = text.find(mark, at)) != std::string::npos; ++at)
      slots += text[at + mark.size()];
    return slots;
  }

  const std::string pins_ = folder_.file("pins.log");
  ChildProcess qemu_;
};

TEST_F(RaspberryPi, JoinsWithAToken) {
  joins("raspberrypi-arm64");
}

// QEMU has no Pi 5. So the image gets the device tree and the drivers of a Pi 3.
TEST_F(RaspberryPi, TheSystemOfThePi5JoinsOnAPi3) {
  joins("raspberrypi5-arm64", R"(s/"bcm2712"/"bcm2837"/
    s/"mmc_block"/&, "bcm2835", "sdhci_iproc", "dwc2", "phy_generic"/)");
}

TEST_F(RaspberryPi, TriesASlotOnceAndReturnsToTheKeptOne) {
  ASSERT_NO_FATAL_FAILURE(flash_with_bundle());
  DUNLIN_ASSERT_OK(install_broken_update());
  DUNLIN_ASSERT_OK(switch_on());
  ASSERT_TRUE(
      comes_true([&] { return gateway_->sql_integer("SELECT count(*) FROM stream_host") > 0; }));
  // On a busy host, the watchdog may end a slow boot of the kept slot.
  EXPECT_THAT(booted(), testing::MatchesRegex("ab+"));
  EXPECT_THAT(machine_->console(), testing::HasSubstr("root slot a cannot be mounted"));
  EXPECT_THAT(boot_file("slot.env").value(), testing::StartsWith("slot=b\ntry=none\n"));
  EXPECT_TRUE(eventually([&] {
    return boot_file(updater::kRecordFile).value().find("did not start") != std::string::npos;
  })) << explain();
}

TEST_F(RaspberryPi, ReleasesDoNotMixWithImagesWithoutUBoot) {
  ASSERT_NO_FATAL_FAILURE(flash_with_bundle());
  EXPECT_EQ(image::read_release_files(image()).value().target, "image/raspberrypi-arm64/u-boot");
  DUNLIN_ASSERT_OK(host::run({{"mdel", "-i", machine_->boot_slot(), "::u-boot.bin"}}));
  std::filesystem::rename(machine_->disk(), image());
  const auto refused = image::read_release_files(image());
  ASSERT_FALSE(refused.ok());
  EXPECT_THAT(refused.error().message(), testing::HasSubstr("flash the card again"));
}

}  // namespace
}  // namespace dunlin::test
