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
  std::uint64_t free_min = 0;  // the gateway's min_free_bytes

  // Saves a snapshot unless this date, such as "2027-01-31", has one. Only then deletes the
  // oldest beyond `keep`, but never the last from before damage destroyed readings. If room is
  // short, first deletes older snapshots, but neither that one nor the newest.
  Result<void> save(const std::string& date, const std::stop_token& stop = {}) const;
  // Deletes snapshots on the gateway's own disk, oldest first, while recording needs their room.
  // Returns `storage_full` if the newest had to go, which happens only if it has 40 MiB or more.
  Result<void> prune() const;
  // Returns the complete snapshots, newest first.
  std::vector<std::filesystem::path> list() const;
};

}  // namespace dunlin::gateway
