#include "agent/updater/boot_files.h"

namespace dunlin::updater {

namespace {

std::string command_line(const BootFiles& files) {
  return files.arguments.substr(0, files.arguments.find('\n')) + " dunlin.boot=" + files.serial +
         " dunlin.slot=" + files.slot + "\n";
}

// Empty lines fill the entry's sector, so that longer kernel arguments do not make the file grow.
std::string uefi_entry(const BootFiles& files) {
  std::string entry = "title Dunlin, slot " + files.slot + "\nlinux /" + files.slot +
                      "/kernel\ninitrd /" + files.slot + "/initrd\noptions " + command_line(files);
  if (entry.size() < kSectorBytes) entry.resize(kSectorBytes, '\n');
  return entry;
}

}  // namespace

BootFiles::Texts BootFiles::of_slot() const {
  if (loader == Loader::uefi) return {};
  return {{slot + "/arguments.env", "bootargs=" + command_line(*this)}};
}

BootFiles::Texts BootFiles::chosen() const {
  if (loader == Loader::uefi) return {{"loader/entries/dunlin-kept.conf", uefi_entry(*this)}};
  // U-Boot also writes this file, so use the same bytes as it does, including the final zero byte.
  return {{"slot.env", "slot=" + slot + "\ntry=none\n" + '\0'}};
}

// systemd-boot prefers the entry whose name sorts last, until it has used up the tries in its name.
BootFiles::Texts BootFiles::tried() const {
  if (loader == Loader::uefi) return {{"loader/entries/dunlin-try+1.conf", uefi_entry(*this)}};
  const std::string kept = slot == "a" ? "b" : "a";
  return {{"slot.env", "slot=" + kept + "\ntry=" + slot + "\n\n\n\n" + '\0'}};
}

}  // namespace dunlin::updater
