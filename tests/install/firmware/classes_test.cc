// Builds an image of every device class, and checks the files that the board boots from.
#include <algorithm>
#include <fstream>

#include "cli/image/inspect.h"
#include "cli/image/profile.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

namespace fs = std::filesystem;

class EveryClass : public Firmware, public ::testing::WithParamInterface<std::string> {
 protected:
  void SetUp() override {
    begin_alone(GetParam());
    if (HasFatalFailure()) return;
    ASSERT_TRUE(build_image({}));
    inspected_ = image::inspect(image()).value();
    fs::create_directories(boot());
    const std::uint64_t at = inspected_.layout.partitions[image::Layout::boot].offset;
    DUNLIN_ASSERT_OK(host::run(
        {{"mcopy", "-i", image() + "@@" + std::to_string(at), "-s", "-n", "-Q", "::*", boot()}}));
  }

  std::string boot() const { return folder_.file("boot"); }
  // Returns the content of a file on the boot partition. Fails the test if it is missing or empty.
  std::string text(const std::string& name) const {
    const auto text = host::read_file(boot() + "/" + name);
    EXPECT_TRUE(text.ok() && !text->empty()) << name;
    return text.ok() ? *text : "";
  }
  bool has(const std::string& name, const std::string& what) const {
    return text(name).find(what) != std::string::npos;
  }
  // Returns the FAT32 volume serial number of the boot partition, such as "1234-ABCD".
  std::string serial() const {
    std::ifstream file(image(), std::ios::binary);
    file.seekg(
        static_cast<std::streamoff>(inspected_.layout.partitions[image::Layout::boot].offset + 67));
    unsigned char bytes[4] = {};
    file.read(reinterpret_cast<char*>(bytes), 4);
    char hex[10];
    std::snprintf(hex, sizeof hex, "%02X%02X-%02X%02X", bytes[3], bytes[2], bytes[1], bytes[0]);
    return hex;
  }

  image::Inspected inspected_;
};

TEST_P(EveryClass, ImageContainsTheBootFiles) {
  ASSERT_EQ(inspected_.slots.size(), 1U);
  const image::Manifest& manifest = inspected_.slots[0].manifest;
  EXPECT_EQ(manifest.profile, GetParam());
  EXPECT_TRUE(inspected_.slots[0].differs.empty());
  EXPECT_FALSE(text("a/kernel").empty());
  EXPECT_FALSE(text("a/initrd").empty());

  std::string arguments;
  if (manifest.boot != "uefi") {
    text("boot.scr");
    EXPECT_TRUE(has("slot.env", "slot=a\n"));
    arguments = "a/arguments.env";
  } else {
    const auto& cpu = manifest.architecture;
    text(std::string("EFI/BOOT/BOOT") +
         (cpu == "amd64"   ? "X64"
          : cpu == "arm64" ? "AA64"
                           : "ARM") +
         ".EFI");
    EXPECT_TRUE(has("loader/loader.conf", "default dunlin-*\n"));
    arguments = "loader/entries/dunlin-kept.conf";
  }
  if (manifest.boot == "raspberrypi") {
    for (const char* each : {"bootcode.bin", "start.elf", "fixup.dat", "start4.elf", "fixup4.dat"})
      text(each);
    text("u-boot.bin");
    EXPECT_TRUE(has("config.txt", "\nkernel=u-boot.bin\n"));
    std::vector<std::string> boards = {"bcm2837-rpi-zero-2-w", "bcm2837-rpi-3-b",
                                       "bcm2837-rpi-3-b-plus", "bcm2711-rpi-4-b"};
    if (GetParam() == "raspberrypi5-arm64") boards = {"bcm2712-rpi-5-b", "bcm2712-d-rpi-5-b"};
    for (const std::string& each : boards) {
      const std::string tree = boot() + "/" + each + ".dtb";
      EXPECT_EQ(host::run({{"fdtget", "-t", "i", tree, "/config", "bootdelay"}}).value(), "-2\n")
          << each;
    }
  }
  const auto profile = image::load_profile(profiles_, GetParam());
  EXPECT_TRUE(has(arguments, "console=" + profile.value().console));
  EXPECT_TRUE(has(arguments, " dunlin.boot=" + serial() + " dunlin.slot=a")) << serial();
}

TEST_P(EveryClass, ImageAllowsNoLogin) {
  const std::uint64_t at = inspected_.layout.partitions[image::Layout::root_a].offset;
  const std::string root = folder_.file("root");
  DUNLIN_ASSERT_OK(host::run(
      {{"unsquashfs", "-quiet", "-no-progress", "-o", std::to_string(at), "-d", root, image()}}));
  std::ifstream users(root + "/etc/passwd");
  int count = 0;
  for (std::string line; std::getline(users, line); ++count) {
    EXPECT_NE(line.find(":*:"), std::string::npos) << line;
    EXPECT_TRUE(line.ends_with(":/bin/false")) << line;
  }
  EXPECT_GT(count, 0);
  EXPECT_FALSE(fs::exists(root + "/etc/shadow"));
  for (const char* each : {"login", "getty", "sshd", "telnetd", "su", "passwd"})
    EXPECT_FALSE(fs::exists(root + "/usr/bin/" + each)) << each;
}

INSTANTIATE_TEST_SUITE_P(Profiles, EveryClass,
                         ::testing::ValuesIn(image::profile_names(std::string(DUNLIN_SOURCE_DIR) +
                                                                  "/firmware-profiles")),
                         [](const ::testing::TestParamInfo<std::string>& each) {
                           std::string name = each.param;
                           std::replace(name.begin(), name.end(), '-', '_');
                           return name;
                         });

}  // namespace
}  // namespace dunlin::test
