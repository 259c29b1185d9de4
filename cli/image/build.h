#pragma once

#include <string>
#include <vector>

#include "cli/image/manifest.h"
#include "cli/image/profile.h"
#include "dunlin/result.h"

namespace dunlin::image {

// Names of files on the boot partition.
inline constexpr const char* kBundleFile = "device.bundle";
inline constexpr const char* kTokenFile = "token";

struct BuildOptions {
  std::string profile;
  std::string profiles;  // the folder of all profiles
  // The folder with the cross-compiled programs, such as usr/bin/dunlin-agent.
  std::string programs;
  std::string cache;                  // folder that caches unpacked packages
  std::string bundle;                 // bundle file for a single device; "" = none
  std::string token;                  // file with an enrolment token; "" = none
  std::vector<std::string> settings;  // TOML files to add to the agent's configuration
  std::string out;                    // path of the image to write: .img, .img.zst or .img.xz
};

struct BuiltImage {
  Manifest manifest;
  std::uint64_t size = 0;  // bytes of the image file
};

// Builds a reproducible disk image. Anybody with the SD card can later change the bundle, token and
// settings on its boot partition.
//
// Errors: `invalid_argument` for a bundle together with a token, and for settings files with names
// that the agent ignores; `config` for errors in profile, recipe or settings; `not_found` for
// missing inputs; `io` with the message of a failed tool; `too_large` when something exceeds its
// partition.
Result<BuiltImage> build(const BuildOptions& options);

// Returns the agent's configuration in an image: the profile's limits, and those of its sensors
// that need no settings. Files in conf.d on the boot partition can add more.
std::string agent_settings(const Profile& profile);

// Checks files for conf.d. Returns `invalid_argument` for a name other than NAME.toml, which the
// agent would ignore, and for two names that differ only in case, because FAT ignores case. Returns
// `config` with file and line for invalid TOML. Only the agent can check the settings themselves.
Result<void> check_settings(const std::vector<std::string>& files);

}  // namespace dunlin::image
