#pragma once

#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::api {

// The names that CREATE DATABASE has got since the program started. Every name works without that
// statement, but clients look for their name in SHOW DATABASES. A client sees only its own names
// and those of the operators, whose `client` is "". Thread-safe.
class CreatedDatabases {
 public:
  // Keeps the latest 100 names of each client. Returns `invalid_argument` for an empty or very long
  // name.
  Result<void> add(const std::string& client, const std::string& name);
  void remove(const std::string& name);
  std::vector<std::string> names(const std::string& client) const;

 private:
  mutable std::mutex mutex_;
  std::map<std::string, std::vector<std::string>> names_;  // by client
};

}  // namespace dunlin::api
