#pragma once

#include <map>
#include <string>

namespace dunlin::updater {

// The text files on an image's boot partition that say which of the two installed versions (slots)
// boots. `dunlin image build` writes them first, and dunlin-updater changes them. Each text fits
// into one sector and keeps its length, so a change in place is atomic.

enum class Loader { u_boot, uefi };

// The file in a slot's folder with the kernel arguments that do not depend on the device.
inline constexpr char kArgumentsFile[] = "arguments";
// The file in the root file system that says which releases fit, such as "image/qemu-arm64".
inline constexpr char kTargetFile[] = "etc/dunlin/target";
// The file on the boot partition with the state of the latest update. It always has this size.
inline constexpr char kRecordFile[] = "update.txt";
inline constexpr std::size_t kSectorBytes = 512, kRecordBytes = kSectorBytes;

struct BootFiles {
  using Texts = std::map<std::string, std::string>;  // by path on the boot partition

  Loader loader = Loader::u_boot;
  std::string slot;       // "a" or "b"
  std::string arguments;  // the content of the slot's kArgumentsFile
  // The serial number of the boot partition, such as "1234-ABCD". The initrd finds its disk by it.
  std::string serial;

  // Returns the files in the slot's folder that are generated for this device, not taken from a
  // release.
  Texts of_slot() const;
  // Returns the files that make the slot boot every time.
  Texts chosen() const;
  // Returns the files that make the slot boot once.
  Texts tried() const;
};

}  // namespace dunlin::updater
