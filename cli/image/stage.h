#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "cli/image/packages.h"
#include "dunlin/result.h"

namespace dunlin::image {

// A folder that becomes a file system of the image. All libraries are in usr/lib, where the loader
// finds them on every architecture. Every file must come from a package; a missing one returns
// `not_found` with its name.
class Stage {
 public:
  Stage(std::string folder, const Packages& packages)
      : folder_(std::move(folder)), packages_(packages) {}

  const Packages& packages() const { return packages_; }
  const std::string& folder() const { return folder_; }
  std::string path(const std::string& name) const { return folder_ + "/" + name; }

  // Creates usr/bin and usr/lib, the usual symlinks to them (such as bin and lib), and the mount
  // points.
  Result<void> make_folders(const std::vector<std::string>& mount_points);
  // Adds a program of a package, and its libraries.
  Result<void> add_program(const std::string& path);
  // Adds the libraries that an ELF file of the host needs, except those in usr/lib/dunlin.
  Result<void> add_libraries(const std::string& file);
  // add_files() copies a file or folder from a package to the same path; the last path component
  // may contain `*`, and TRIPLET stands for Packages::triplet(). add_file() copies one file to the
  // path `to`.
  Result<void> add_files(const std::string& path);
  Result<void> add_file(const std::string& path, const std::string& to);
  // Adds kernel modules and the files that depmod makes for them.
  Result<void> add_modules(const std::string& release, const std::vector<std::string>& files);
  Result<void> add_applets(const std::vector<std::string>& names);
  // Copies the content of a host's folder into `below`, and keeps executable files executable.
  Result<void> add_tree(const std::string& host_folder, const std::string& below = "");
  // Sets the modification time of all files.
  Result<void> set_times(std::int64_t time) const;

  // Returns the packages from which files were taken, with their versions.
  const std::map<std::string, std::string>& taken() const { return taken_; }
  // Returns the time of the newest file that was taken from a package.
  std::int64_t newest() const { return newest_; }

 private:
  Result<void> take(const std::string& file, const std::string& to, unsigned mode);
  Result<void> add_matching(const std::string& pattern);

  std::string folder_;
  const Packages& packages_;
  std::map<std::string, std::string> taken_;
  std::int64_t newest_ = 0;
};

// Returns a folder as an initial RAM disk for the kernel ("newc",
// Documentation/driver-api/early-userspace/buffer-format.rst). Contains folders, files and links in
// the order of their names, owned by root and with the same timestamp, so that the archive is
// reproducible.
Result<std::string> write_cpio(const std::string& folder, std::uint32_t time);

}  // namespace dunlin::image
