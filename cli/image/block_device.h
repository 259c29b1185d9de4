#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::image {

// A disk, as described by the kernel.
struct BlockDevice {
  std::string path;   // "/dev/sdb", with links resolved
  std::string model;  // "Generic STORAGE DEVICE"; "" = unknown
  std::uint64_t size = 0;
  bool read_only = false;
  // How this machine uses the disk or its partitions: "sdb1 is mounted on /media/card".
  std::vector<std::string> uses;
};

// Returns `not_found`, or `invalid_argument` for anything but a whole disk, such as a file or
// partition.
Result<BlockDevice> look_at_device(const std::string& path);

// Describes a disk by its device number. `sys` and `proc` are the mount points of sysfs and procfs.
struct DeviceNumber {
  unsigned major = 0, minor = 0;
};
Result<BlockDevice> look_at_device(DeviceNumber number, const std::string& sys,
                                   const std::string& proc);

}  // namespace dunlin::image
