#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/image/files.h"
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
Result<BlockDevice> inspect_device(const std::string& path);

// Describes a disk by its device number. `sys` and `proc` are the mount points of sysfs and procfs.
struct DeviceNumber {
  unsigned major = 0, minor = 0;
};
Result<BlockDevice> inspect_device(DeviceNumber number, const std::string& sys,
                                   const std::string& proc);

// Writes an image to a disk.
class Writing {
 public:
  // Checks image and device and changes nothing. Errors: `invalid_argument` when the device is not
  // a disk, is read-only or is in use by this machine; `too_large` when the image exceeds it;
  // `malformed` when the file is not one of our images.
  static Result<Writing> prepare(const std::string& image, const std::string& device);

  const BlockDevice& device() const { return device_; }
  std::uint64_t size() const { return size_; }

  // Reports how many of size() bytes are written, or read back.
  using Progress = std::function<void(std::string_view step, std::uint64_t done)>;
  // Overwrites the whole disk, which cannot be mounted meanwhile. Reads everything back from the
  // disk itself; returns `corrupt` when it differs, `io` with the system's message.
  Result<void> write(const Progress& progress) const;
  // Extends the last partition, which holds the log, to the end of the disk. Call it after write().
  // The device extends the file system when it boots.
  Result<void> expand() const;

 private:
  Writing(BlockDevice device, WorkFolder work, std::uint64_t size)
      : device_(std::move(device)), work_(std::move(work)), size_(size) {}
  std::string disk() const { return work_.file("disk"); }

  BlockDevice device_;
  WorkFolder work_;
  std::uint64_t size_;
};

}  // namespace dunlin::image
