#include "cli/image/boot_slot.h"

#include <algorithm>
#include <cctype>
#include <filesystem>

#include "agent/updater/boot_files.h"
#include "cli/image/command.h"
#include "cli/image/files.h"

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

Result<void> write_u_boot(const BootSlot& slot, Stage& stage) {
  const bool is_64_bit = slot.profile.architecture == "arm64";
  DUNLIN_ASSIGN(std::string script, read_file(slot.profiles + "/base/boot.cmd"));
  replace(script, "@BOOT@", is_64_bit ? "booti" : "bootz");
  const std::string source = stage.folder() + ".cmd";
  DUNLIN_TRY(write_file(source, script));
  DUNLIN_TRY(run({{"mkimage", "-T", "script", "-C", "none", "-A", is_64_bit ? "arm64" : "arm", "-n",
                   "dunlin", "-d", source, stage.path("boot.scr")},
                  {"SOURCE_DATE_EPOCH=" + std::to_string(stage.newest())}}));
  return {};
}

Result<void> write_uefi(const BootSlot& slot, Stage& stage) {
  const std::string name = uefi_loader(slot.profile.architecture);
  std::string upper = name;
  for (char& each : upper) each = static_cast<char>(std::toupper(each));
  DUNLIN_TRY(stage.add_file("usr/lib/systemd/boot/efi/systemd-boot" + name + ".efi",
                            "EFI/BOOT/BOOT" + upper + ".EFI"));
  return write_file(stage.path("loader/loader.conf"), "default dunlin-*\ntimeout 0\neditor no\n");
}

Result<void> write_raspberrypi(const BootSlot& slot, Stage& stage) {
  // Copy only the standard Raspberry Pi firmware, not its debug, camera or low-memory variants.
  for (const char* each : {"bootcode.bin", "start.elf", "fixup.dat", "start4.elf", "fixup4.dat"})
    DUNLIN_TRY(stage.add_file(std::string("usr/lib/raspi-firmware/") + each, each));
  const std::string trees = "usr/lib/linux-image-" + slot.release + "/broadcom/";
  DUNLIN_ASSIGN(const std::string folder, stage.packages().find(trees));
  for (const auto& each : fs::directory_iterator(folder)) {
    const std::string name = each.path().filename().string();
    DUNLIN_TRY(stage.add_file(trees + name, "a/" + name));
  }
  return {};
}

}  // namespace

Result<void> BootSlot::write(Stage& stage) const {
  using updater::Loader;
  DUNLIN_TRY(stage.add_file("boot/vmlinuz-" + release, "a/kernel"));
  std::string arguments = "console=" + profile.console;
  for (const std::string& each : recipe.arguments) arguments += " " + each;
  const Loader loader = recipe.boot == "u-boot" ? Loader::u_boot
                        : recipe.boot == "uefi" ? Loader::uefi
                                                : Loader::raspberrypi;
  const updater::BootFiles files{loader, "a", arguments, serial};
  updater::BootFiles::Texts texts = files.chosen();
  texts.merge(files.of_slot());
  if (loader == Loader::raspberrypi) texts.merge(updater::BootFiles{loader, "b", {}, {}}.tried());
  texts[std::string("a/") + updater::kArgumentsFile] = arguments + "\n";
  texts[updater::kRecordFile] = std::string(updater::kRecordBytes, '\n');
  for (const auto& [name, text] : texts) DUNLIN_TRY(write_file(stage.path(name), text));
  if (loader == Loader::u_boot) return write_u_boot(*this, stage);
  return loader == Loader::uefi ? write_uefi(*this, stage) : write_raspberrypi(*this, stage);
}

Result<void> make_fat(const std::string& file, const std::string& folder, const Fat& fat) {
  const std::vector<std::string> env = {"SOURCE_DATE_EPOCH=" + std::to_string(fat.time), "TZ=UTC",
                                        "MTOOLS_SKIP_CHECK=1"};
  DUNLIN_TRY(write_file(file, ""));
  fs::resize_file(file, fat.size);
  std::string serial = fat.serial;
  replace(serial, "-", "");
  DUNLIN_TRY(run({{"mformat", "-i", file, "-F", "-c", "1", "-T", std::to_string(fat.size / 512),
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
      DUNLIN_TRY(run({{"mmd", "-i", file, to}, env}));
    else
      DUNLIN_TRY(run({{"mcopy", "-i", file, "-m", each.string(), to}, env}));
  }
  return {};
}

}  // namespace dunlin::image
