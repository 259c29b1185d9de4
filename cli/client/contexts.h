#pragma once

#include <map>

#include "cli/client/target.h"

namespace dunlin::cli {

// The gateways that the user has stored under a name, in ~/.config/dunlin/contexts.json. The file
// has the paths of credentials, but no secrets.
struct Contexts {
  static constexpr const char* kLocal = "local";  // the built-in context for this machine

  // Returns no contexts if the file is missing, and the error `config` if it is damaged.
  static Result<Contexts> load();
  Result<void> save() const;
  // Returns `invalid_argument` for an unknown name.
  Result<Target> find(const std::string& name) const;

  std::string current = kLocal;
  std::map<std::string, Target> all;
};

}  // namespace dunlin::cli
