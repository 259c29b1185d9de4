#pragma once

#include <cstdint>
#include <mutex>
#include <string>

#include "common/base/os/file_descriptor.h"

namespace dunlin::api {

// Holds disk space in a file without a name. If another program takes the last byte of the disk,
// this space still lets a person delete readings or revoke a token. Holds nothing on a file system
// without O_TMPFILE or fallocate(). Thread-safe.
class Ballast {
 public:
  // Holds an eighth of `free_min`, the node's min_free_bytes, if the disk has twice `free_min`
  // free.
  Ballast(std::string folder, std::uint64_t free_min);

  // Frees the space if the disk is full, and takes it again once there is room.
  void release_if_full();

 private:
  const std::string folder_;
  const std::uint64_t free_min_;
  std::mutex mutex_;
  FileDescriptor file_;
};

}  // namespace dunlin::api
