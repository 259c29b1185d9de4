#pragma once

#include <fcntl.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include <string>

#include "common/base/file_descriptor.h"

namespace dunlin::cli {

// Lets root work in the folder of a less trusted user. While the object lives, this thread opens
// files with that user's rights. So new files belong to the user, and the user's links lead to no
// secret of root. Has no effect for other callers, and in root's own folders.
class OwnedFolder {
 public:
  explicit OwnedFolder(const std::string& path)
      : folder_(::open(path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC)), path_(path) {
    struct stat info {};
    switched_ = ::geteuid() == 0 && ::fstat(folder_.get(), &info) == 0 && info.st_uid != 0;
    if (!switched_) return;
    path_ = "/proc/self/fd/" + std::to_string(folder_.get());
    ::setfsgid(info.st_gid);
    ::setfsuid(info.st_uid);
  }
  ~OwnedFolder() {
    if (!switched_) return;
    ::setfsuid(0);
    ::setfsgid(::getegid());
  }

  // Returns a path of the folder that works even if its owner may not enter the folders above it.
  const std::string& path() const { return path_; }

 private:
  const FileDescriptor folder_;
  std::string path_;
  bool switched_ = false;
};

}  // namespace dunlin::cli
