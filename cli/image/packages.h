#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::image {

struct Package {
  std::string name, version;
};

// Packages of Debian 13 for one architecture with their dependencies, unpacked into a folder that
// is cached for later builds. Runs no code of the packages and needs no root.
class Packages {
 public:
  struct Wanted {
    std::string architecture;
    std::vector<std::string> components;
    std::vector<std::string> names;  // NAME, or NAME/trixie-backports
    std::string cache;               // a folder with a subfolder for each list of packages
  };
  static Result<Packages> unpack(const Wanted& wanted);

  // Returns whether Debian's security updates were included; their archive may have been
  // unavailable.
  bool has_security_updates() const { return has_security_updates_; }
  const std::string& root() const { return root_; }
  // Returns the name of the architecture's folder in usr/lib, such as "aarch64-linux-gnu".
  const std::string& triplet() const { return triplet_; }
  // Finds a file by its path, with or without a leading usr/. Follows links within the root folder.
  Result<std::string> find(const std::string& path) const;
  Result<std::string> find_library(const std::string& name) const;
  // Returns the package of a file that find() returned.
  const Package* owner(const std::string& file) const;

 private:
  std::string root_;
  std::string triplet_;
  bool has_security_updates_ = false;
  std::map<std::string, Package> owners_;  // path below the root -> its package
};

// Returns the short names of the licences in a Debian copyright file, if it has such fields.
std::vector<std::string> licences(const std::string& copyright_text);
// Returns the libraries in the line Depends of a control file. Takes the first of alternatives.
std::vector<std::string> needed_libraries(const std::string& control);

// The modules of one kernel, as described by depmod.
class Modules {
 public:
  // Parses the contents of modules.dep, modules.softdep and modules.builtin.
  Modules(std::string_view dependencies, std::string_view soft, std::string_view builtin);

  // Returns the files of the named modules and their dependencies, relative to the kernel's folder.
  // Each file comes after its dependencies. Built-in modules have no file. Returns `not_found` for
  // an unknown name, unless it ends with `?`.
  Result<std::vector<std::string>> files(const std::vector<std::string>& names) const;

 private:
  struct Chosen {
    std::set<std::string> names;
    std::vector<std::string> files;
  };
  void add(const std::string& name, Chosen& chosen) const;

  struct Module {
    std::string file;
    // The modules that this one depends on. They must be loaded in reverse order.
    std::vector<std::string> needs;
  };
  std::map<std::string, Module> modules_;
  std::set<std::string> builtin_;
};

}  // namespace dunlin::image
