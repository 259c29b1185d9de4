#pragma once

#include <filesystem>
#include <string>

// The files that a server offers to bare devices (docs/guides/platforms.md). Root writes them, the
// gateway serves them to anybody, and the authority puts the script's SHA-256 into the line that
// installs a device. The script has the SHA-256 of all other files, so they need no TLS.
namespace dunlin::offer {

inline constexpr char kPath[] = "/install/";  // the files' URLs begin with it
inline constexpr char kScript[] = "install.sh";

// Returns the folder of the files, which lies beside those that `dunlin server` makes for the
// authority and the gateway. Returns "" if `folder` is neither of them.
inline std::filesystem::path folder_beside(const std::filesystem::path& folder) {
  std::filesystem::path path = (folder / "").lexically_normal().parent_path();
  for (const std::string prefix : {"", "dunlin-"}) {
    if (path.filename() == prefix + "authority" || path.filename() == prefix + "gateway")
      return path.replace_filename(prefix + "offer");
  }
  return {};
}

}  // namespace dunlin::offer
