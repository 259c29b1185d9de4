#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::image {

// Metadata of an image, stored as manifest.json beside its kernel on the boot partition.
struct Manifest {
  static constexpr const char* kFile = "manifest.json";

  std::string profile, architecture, boot;
  std::string version, revision;  // Dunlin's version and source revision
  std::string kernel;             // the kernel's release
  bool security_updates = false;  // whether the image includes Debian's security updates
  std::int64_t time = 0;          // modification time of all files, in seconds since 1970
  struct Part {
    std::string name;  // "kernel", "initrd", "root"
    std::uint64_t size = 0;
    std::string sha256;
    bool operator==(const Part&) const = default;
  };
  std::vector<Part> parts;
  struct Content {
    std::string package, version;
    std::vector<std::string> licences;  // licence names from Debian's copyright file
    bool operator==(const Content&) const = default;
  };
  std::vector<Content> contents;

  // Returns the target of the image as a release. A device takes only releases of its own target.
  std::string target() const;
  bool operator==(const Manifest&) const = default;
};

std::string write_manifest(const Manifest& manifest);
Result<Manifest> read_manifest(const std::string& text);

}  // namespace dunlin::image
