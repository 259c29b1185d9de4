#pragma once

#include <string>

#include "common/base/os/file_descriptor.h"
#include "dunlin/result.h"

namespace dunlin::server {

// Lets root work in the folder of a less trusted user. While the object lives, this thread opens
// files and sends signals as that user. So new files belong to the user, and the user's links lead
// to no secret of root. Has no effect for other callers, and in root's own folders.
class OwnedFolder {
 public:
  explicit OwnedFolder(const std::string& path);
  ~OwnedFolder();

  // Returns a path of the folder that works even if its owner may not enter the folders above it.
  const std::string& path() const { return path_; }

 private:
  const FileDescriptor folder_;
  std::string path_;
  bool switched_ = false;
  int parent_death_signal_ = 0;  // the kernel clears it at each change of the user
};

// Drops all capabilities for good. An OwnedFolder then works only for the present owner of
// `folder`. Call it while the process has one thread. Errors: `io`.
Result<void> drop_capabilities(const std::string& folder);

}  // namespace dunlin::server
