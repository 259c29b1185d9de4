#pragma once

#include <filesystem>
#include <stop_token>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::gateway {

// A folder with one snapshot of a gateway for each night. It touches only the folders that it has
// named itself, and keeps no state in memory.
struct Backups {
  std::filesystem::path data_dir, folder;
  std::string prefix;  // of the names; differs between gateways that share the folder
  std::size_t keep;

  // Saves a snapshot unless this date, such as "2027-01-31", has one. Only then deletes the
  // oldest beyond `keep`, but never the last from before damage destroyed readings.
  Result<void> save(const std::string& date, const std::stop_token& stop = {}) const;
  // Returns the complete snapshots, newest first.
  std::vector<std::filesystem::path> list() const;
};

}  // namespace dunlin::gateway
