#pragma once

#include <filesystem>
#include <functional>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::server {

// A folder with one backup for each day. It touches only the folders that it has named itself and
// that belong to this user. It keeps no state in memory, and needs a lock against other processes.
struct BackupFolder {
  std::filesystem::path data_dir, folder;
  std::string prefix;  // of the names; differs between gateways that share the folder
  std::size_t keep;
  // Fills an empty folder. Returns in how many places damage had destroyed readings.
  std::function<Result<std::uint64_t>(const std::filesystem::path&)> write;
  std::uint64_t free_min = 0;  // the gateway's min_free_bytes

  // Saves a backup for a date such as "2027-01-31". If the date has one, replaces it only with
  // `replace`. Then deletes the days beyond `keep`, but never the last from before damage destroyed
  // readings. If the gateway's own disk is short of room, first deletes older backups, but neither
  // that one nor the newest.
  Result<void> save(const std::string& date, bool replace = false) const;
  // Deletes backups on the gateway's own disk, oldest first, while recording needs their room.
  // Returns `storage_full` if the newest had to go, which happens only if it has 40 MiB or more.
  Result<void> prune() const;
  // Returns the complete backups, newest first.
  std::vector<std::filesystem::path> list() const;
};

}  // namespace dunlin::server
