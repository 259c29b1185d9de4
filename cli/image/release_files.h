#pragma once

#include <map>
#include <string>

#include "dunlin/result.h"

namespace dunlin::image {

// The files of an image or of an archive that an update brings to a device. They never include the
// bundle, token or settings that an image was built with.
struct ReleaseFiles {
  struct File {
    std::string content;
    bool executable = false;
  };
  std::string target;  // "image/CLASS" or "archive/ARCHITECTURE"
  std::string version;
  std::map<std::string, File> files;  // keyed by each file's path in the slot
};

// Reads NAME.img, NAME.img.zst, NAME.img.xz, NAME.tar or NAME.tar.xz. Returns `invalid_argument`
// for other names, and `malformed` for a file that is damaged or was not made by Dunlin.
Result<ReleaseFiles> read_release_files(const std::string& path);

}  // namespace dunlin::image
