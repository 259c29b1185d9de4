#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "cli/image/block_device.h"
#include "cli/image/files.h"

namespace dunlin::image {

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
