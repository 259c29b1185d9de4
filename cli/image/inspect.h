#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cli/image/disk.h"
#include "cli/image/manifest.h"
#include "dunlin/result.h"

namespace dunlin::image {

// The content of an image, or of a disk that was made from one.
struct Inspected {
  Layout layout;
  struct Slot {
    std::string name;  // which of the two root partitions: "a" or "b"
    Manifest manifest;
    std::vector<std::string> differs;  // parts that differ from the manifest
  };
  std::vector<Slot> slots;  // the A/B root slots that hold an image
  struct Owner {
    std::string name, cell, fleet, node;
  };
  std::optional<Owner> owner;  // the device whose credentials are on the boot partition
  bool token = false;          // the boot partition has an enrolment token
};

// Returns `malformed` when the file is not a Dunlin image. The result never contains secrets.
Result<Inspected> inspect(const std::string& image);
// Inspects a disk that is not compressed. Leaves a copy of its boot partition in the folder `boot`.
Result<Inspected> inspect_disk(const std::string& disk, const std::string& boot);

// Returns the name of the profile for which a disk was made.
Result<std::string> profile_of(const std::string& disk);

// The files of an image, an archive or the packages that an update brings to a device. They never
// include the bundle, token or settings that an image was built with.
struct ReleaseFiles {
  struct File {
    std::string content;
    bool executable = false;
  };
  std::string target;  // Manifest::target(), "archive/ARCHITECTURE" or "package/ARCHITECTURE"
  std::string version;
  std::map<std::string, File> files;  // keyed by each file's path in the slot
};

// Reads NAME.img, NAME.img.zst, NAME.img.xz, NAME.tar, NAME.tar.gz or NAME.tar.xz. Reads
// dunlin-agent_*.deb together with the package dunlin beside it. Returns `invalid_argument` for
// other names, and `malformed` for a file that is damaged or was not made by Dunlin.
Result<ReleaseFiles> read_release_files(const std::string& path);
// Replaces each folder by the files for devices below it, and leaves out the other packages.
Result<std::vector<std::string>> find_release_files(const std::vector<std::string>& paths);

}  // namespace dunlin::image
