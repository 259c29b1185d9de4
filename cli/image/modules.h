#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::image {

// The modules of one kernel, as described by depmod.
class Modules {
 public:
  // Parses the contents of modules.dep, modules.softdep and modules.builtin.
  Modules(std::string_view dependencies, std::string_view soft, std::string_view builtin);

  // Returns the files of the named modules and their dependencies, relative to the kernel's folder.
  // Each file comes after its dependencies. Built-in modules have no file. Returns `not_found` for
  // an unknown name.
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
