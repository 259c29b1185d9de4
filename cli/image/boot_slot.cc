#include "cli/image/boot_slot.h"

#include <algorithm>
#include <cctype>
#include <filesystem>

#include "agent/updater/boot_files.h"
#include "common/inputs/hardware/attach.h"
#include "common/inputs/hardware/chips.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"

namespace dunlin::image {

namespace {

namespace fs = std::filesystem;

void replace(std::string& text, const std::string& what, const std::string& by) {
  for (std::size_t at = 0; (at = text.find(what, at)) != std::string::npos; at += by.size())
    text.replace(at, what.size(), by);
}

// Returns the architecture's name in the file name of systemd's boot loader.
std::string uefi_loader(const std::string& architecture) {
  return architecture == "amd64" ? "x64" : architecture == "arm64" ? "aa64" : "arm";
}

// `tree` names the variable of U-Boot with the address of the device tree for the kernel.
Result<void> write_u_boot(const BootSlot& slot, Stage& stage, const std::string& tree) {
  const bool is_64_bit = slot.profile.architecture == "arm64";
  DUNLIN_ASSIGN(std::string script, host::read_file(slot.profiles + "/base/boot.cmd"));
  replace(script, "@BOOT@", is_64_bit ? "booti" : "bootz");
  replace(script, "@TREE@", tree);
  const std::string source = stage.folder() + ".cmd";
  DUNLIN_TRY(host::write_file(source, script));
  DUNLIN_TRY(host::run({{"mkimage", "-T", "script", "-C", "none", "-A", is_64_bit ? "arm64" : "arm",
                         "-n", "dunlin", "-d", source, stage.path("boot.scr")},
                        {"SOURCE_DATE_EPOCH=" + std::to_string(stage.newest())}}));
  return {};
}

Result<void> write_uefi(const BootSlot& slot, Stage& stage) {
  const std::string name = uefi_loader(slot.profile.architecture);
  std::string upper = name;
  for (char& each : upper) each = static_cast<char>(std::toupper(each));
  DUNLIN_TRY(stage.add_file("usr/lib/systemd/boot/efi/systemd-boot" + name + ".efi",
                            "EFI/BOOT/BOOT" + upper + ".EFI"));
  return host::write_file(stage.path("loader/loader.conf"),
                          "default dunlin-*\ntimeout 0\neditor no\n");
}

// Puts U-Boot's settings into a device tree of a Raspberry Pi. The file uboot.env cannot hold them,
// because U-Boot reads it only from its first MMC controller, which need not have the boot disk.
Result<void> add_u_boot_settings(const std::string& tree) {
  const std::string command =
      // A sensor on the serial port may send the byte of Ctrl-C, which would end the boot script.
      "setenv stdin nulldev; "
      // The default addresses leave 35 MiB for the kernel. These leave 94 MiB.
      "setenv kernel_addr_r 0x200000; setenv scriptaddr 0x6000000; "
      "setenv ramdisk_addr_r 0x6100000; "
      // Never boot from the network, and never wait at the prompt.
      "setenv distro_bootpart 1; for devtype in mmc usb; do for devnum in 0 1 2; do "
      "if load ${devtype} ${devnum}:1 ${scriptaddr} boot.scr; then source ${scriptaddr}; fi; "
      "done; done; reset";
  DUNLIN_TRY(host::run({{"fdtput", "-p", "-t", "s", tree, "/config", "bootcmd", command}}));
  // With a delay of -2, U-Boot does not look for a key that stops the boot.
  DUNLIN_TRY(host::run({{"fdtput", "-t", "i", "--", tree, "/config", "bootdelay", "-2"}}));
  return {};
}

// Adds the disabled nodes that `dunlin-agent attach` can enable, and makes the I2C of the header
// bus 1, as on Raspberry Pi OS. `overlay` is a temporary file.
Result<void> add_sensor_nodes(const std::string& tree, const std::string& overlay) {
  const auto disabled = [](const std::string& name) {
    return "status = \"fail\", \"" + (inputs::kTreeSwitch + name) + "\";";
  };
  std::string text = R"(/dts-v1/; /plugin/;
    &{/aliases} { i2c1 = "/soc/i2c@7e804000"; };
    &{/soc/gpio@7e200000} { pins: dunlin-spi { brcm,pins = <9 10 11>; brcm,function = <4>; }; };
    &{/soc/spi@7e204000} {
      pinctrl-names = "default"; pinctrl-0 = <&pins>; cs-gpios = <GPIO 8 1>, <GPIO 7 1>;)";
  text += disabled("spi");
  for (const std::string name : {"bme280@0", "bme280@1", "bmp280@0", "bmp280@1"}) {
    text += name + " { compatible = \"bosch," + name.substr(0, name.find('@')) + "\"; reg = <" +
            name.back() + ">; spi-max-frequency = <500000>;" + disabled(name) + "};";
  }
  text += "}; &{/} {";
  for (const int number : inputs::OneWire::usable_pins()) {
    const std::string pin = std::to_string(number);
    // The flags 6 mean open drain.
    text += "dunlin-pin" + pin + " { compatible = \"w1-gpio\"; gpios = <GPIO " + pin + " 6>;" +
            disabled("pin" + pin) + "};";
  }
  DUNLIN_ASSIGN(const std::string gpio,
                host::run({{"fdtget", tree, "/soc/gpio@7e200000", "phandle"}}));
  replace(text, "GPIO", gpio);
  DUNLIN_TRY(
      host::run({{"dtc", "-q", "-I", "dts", "-O", "dtb", "-o", overlay, "-"}, {}, text + "};"}));
  DUNLIN_TRY(host::run({{"fdtoverlay", "-i", tree, "-o", tree, overlay}}));
  return {};
}

// The board's firmware adapts a device tree to the board, and starts U-Boot with it. The kernel
// needs these changes, so both slots use that tree.
Result<void> write_raspberrypi(const BootSlot& slot, Stage& stage) {
  // Copy only the standard Raspberry Pi firmware, not its debug, camera or low-memory variants.
  for (const char* each : {"bootcode.bin", "start.elf", "fixup.dat", "start4.elf", "fixup4.dat"})
    DUNLIN_TRY(stage.add_file(std::string("usr/lib/raspi-firmware/") + each, each));
  DUNLIN_TRY(stage.add_file("usr/lib/u-boot/rpi_arm64/u-boot.bin", "u-boot.bin"));
  DUNLIN_TRY(host::copy_file(slot.profiles + "/base/config.txt", stage.path("config.txt")));
  const std::string trees = "usr/lib/linux-image-" + slot.release + "/broadcom/";
  DUNLIN_ASSIGN(const std::string folder, stage.packages().find(trees));
  for (const auto& each : fs::directory_iterator(folder)) {
    const std::string name = each.path().filename().string();
    const auto fits = [&](const std::string& start) { return name.starts_with(start); };
    if (std::ranges::none_of(slot.recipe.device_trees, fits)) continue;
    DUNLIN_TRY(stage.add_file(trees + name, name));
    DUNLIN_TRY(add_u_boot_settings(stage.path(name)));
    if (name.starts_with("bcm2712")) continue;  // the pins of a Pi 5 belong to another chip
    DUNLIN_TRY(add_sensor_nodes(stage.path(name), stage.folder() + ".dtbo"));
  }
  return write_u_boot(slot, stage, "fdt_addr");
}

}  // namespace

Result<void> BootSlot::write(Stage& stage) const {
  using updater::Loader;
  std::string kernel = "boot/vmlinuz-" + release;
  // The backports keep the kernel beside its modules.
  if (!stage.packages().find(kernel).ok()) kernel = "lib/modules/" + release + "/vmlinuz";
  DUNLIN_TRY(stage.add_file(kernel, "a/kernel"));
  std::string arguments;
  for (const std::string& each : recipe.arguments) arguments += each + " ";
  arguments += "console=" + profile.console;  // programs write to the last console
  const Loader loader = recipe.boot == "uefi" ? Loader::uefi : Loader::u_boot;
  const updater::BootFiles files{loader, "a", arguments, serial};
  updater::BootFiles::Texts texts = files.chosen();
  texts.merge(files.of_slot());
  texts[std::string("a/") + updater::kArgumentsFile] = arguments + "\n";
  texts[updater::kRecordFile] = std::string(updater::kRecordBytes, '\n');
  for (const auto& [name, text] : texts) DUNLIN_TRY(host::write_file(stage.path(name), text));
  if (loader == Loader::uefi) return write_uefi(*this, stage);
  if (recipe.boot == "raspberrypi") return write_raspberrypi(*this, stage);
  return write_u_boot(*this, stage, "fdtcontroladdr");
}

Result<void> make_fat(const std::string& file, const std::string& folder, const Fat& fat) {
  const std::vector<std::string> env = {"SOURCE_DATE_EPOCH=" + std::to_string(fat.time), "TZ=UTC",
                                        "MTOOLS_SKIP_CHECK=1"};
  DUNLIN_TRY(host::write_file(file, ""));
  fs::resize_file(file, fat.size);
  std::string serial = fat.serial;
  replace(serial, "-", "");
  DUNLIN_TRY(
      host::run({{"mformat", "-i", file, "-F", "-c", "1", "-T", std::to_string(fat.size / 512),
                  "-h", "64", "-s", "32", "-v", "DUNLIN", "-N", serial, "::"},
                 env}));
  // Copy files one by one, sorted by name. A tool that copies a whole folder uses the order of the
  // file system, which varies.
  std::vector<fs::path> paths;
  for (const auto& each : fs::recursive_directory_iterator(folder)) paths.push_back(each.path());
  std::sort(paths.begin(), paths.end());
  for (const fs::path& each : paths) {
    const std::string to = "::" + each.lexically_relative(folder).string();
    if (fs::is_directory(each))
      DUNLIN_TRY(host::run({{"mmd", "-i", file, to}, env}));
    else
      DUNLIN_TRY(host::run({{"mcopy", "-i", file, "-m", each.string(), to}, env}));
  }
  return {};
}

}  // namespace dunlin::image
