#include "common/base/os/file_descriptor.h"

#include <unistd.h>

#include <utility>

namespace dunlin {

int FileDescriptor::release() {
  return std::exchange(fd_, -1);
}

void FileDescriptor::reset(int fd) {
  if (fd_ >= 0) close(fd_);
  fd_ = fd;
}

}  // namespace dunlin
