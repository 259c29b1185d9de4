#pragma once

#include <filesystem>

#include "dunlin/result.h"

// Snapshots of a node's data directory (docs/guides/operate.md).
namespace dunlin::storage {

// The readings that damage had destroyed before a snapshot was saved.
struct KnownLosses {
  std::uint64_t places = 0, readings = 0;  // some places have an unknown number of readings
};

// Copies key, certificates and databases into a new or empty folder, whose owner then owns them.
// The node may be running. Verifies all that it reads, and then the copy; returns `corrupt` for
// damage. The folder gets its log.db last, so an incomplete snapshot has none.
// The snapshot keeps `note` for restore_warning().
Result<KnownLosses> save_snapshot(const std::filesystem::path& data_dir,
                                  const std::filesystem::path& folder,
                                  const std::string& note = "");
// Returns how many bytes the disk of `folder` lacks for `count` further snapshots. If that is the
// disk of `data_dir`, `reserve` bytes must stay free, too. `folder` need not exist.
std::uint64_t room_lacking(const std::filesystem::path& data_dir, std::filesystem::path folder,
                           std::uint64_t reserve, unsigned count = 1);
// Does the reverse of save_snapshot(). Returns false if the snapshot's log.db is damaged; it is
// then copied as it is, and the node repairs it when it starts.
Result<bool> restore_snapshot(const std::filesystem::path& folder,
                              const std::filesystem::path& data_dir);
// Returns the lines that a user must read after restoring a gateway's snapshot; "" for an agent's.
std::string restore_warning(const std::filesystem::path& folder);

// Renames a finished file or folder to `path`. Flushes the file system before and after.
Result<void> put_in_place(const std::string& unfinished, const std::string& path);

}  // namespace dunlin::storage
