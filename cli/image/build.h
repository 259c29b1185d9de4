#pragma once

#include <string>
#include <vector>

#include "cli/image/manifest.h"
#include "cli/image/profile.h"
#include "dunlin/result.h"

namespace dunlin::image {

// The name of the bundle on the boot partition.
inline constexpr const char* kBundleFile = "device.bundle";

struct BuildOptions {
  std::string profile;
  std::string profiles;  // the folder of all profiles
  // The folder with a subfolder for each of our packages; "" = build/tree/ARCHITECTURE.
  std::string programs;
  std::string cache;     // folder that caches unpacked packages
  std::string bundle;    // bundle file for a single device; "" = none
  std::string settings;  // file that becomes dunlin.txt; "" = the template
  std::string out;       // path of the image to write: .img, .img.zst or .img.xz
};

struct BuiltImage {
  Manifest manifest;
  std::uint64_t size = 0;  // bytes of the image file
};

// Builds a reproducible disk image. Anybody with the SD card can later change the bundle and
// settings on its boot partition.
//
// Errors: `config` for errors in profile, recipe or settings; `not_found` for
// missing inputs; `io` with the message of a failed tool; `too_large` when something exceeds its
// partition.
Result<BuiltImage> build(BuildOptions options);

// Returns the agent's configuration in an image: the profile's limits, and those of its sensors
// that need no settings. dunlin.txt on the boot partition can add more.
std::string agent_settings(const Profile& profile);

}  // namespace dunlin::image
