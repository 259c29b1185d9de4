#pragma once

#include <string>

#include "cli/image/profile.h"
#include "cli/image/stage.h"

namespace dunlin::image {

// The boot partition, which the machine's firmware reads. Its folders a/ and b/ hold the kernel,
// initrd and kernel arguments for the two root partitions (A/B slots). Its other files select the
// active slot, and allow a single trial boot of the other.
struct BootSlot {
  const Profile& profile;
  const Recipe& recipe;
  std::string profiles;  // the folder of all profiles
  std::string release;   // the kernel's release
  std::string serial;    // serial of the file system, "1234-ABCD"; identifies the disk

  // Writes the boot partition's files, except the initrd. Fills only slot a of the A/B update
  // scheme; a later update fills slot b.
  Result<void> write(Stage& stage) const;
};

// Makes a FAT file system with the content of a folder. Its bytes do not depend on the folder's
// path.
struct Fat {
  std::uint64_t size = 0;
  std::string serial;
  std::int64_t time = 0;
};
Result<void> make_fat(const std::string& file, const std::string& folder, const Fat& fat);

}  // namespace dunlin::image
