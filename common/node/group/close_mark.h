#pragma once

#include <string>

#include "dunlin/result.h"

// The file `peer` in a data directory. It says that the directory belongs to a group, and records
// how the peer has left log.db. A peer may continue its logs only if no other copy of the database
// has done so. A restore of files changes the inode's ctime, which no program can set. A rollback
// of the whole disk keeps the ctime. So each close also leaves a ticket in /dev/shm, and the next
// start uses it up.

namespace dunlin::group {

bool is_peer_folder(const std::string& data_dir);
// Returns `invalid_argument` for such a folder. Call it before a folder becomes part of a fleet.
Result<void> check_no_peer_folder(const std::string& data_dir);

struct CloseMark {
  bool matches = false;     // log.db is as write_close_mark() has seen it in this boot
  bool has_ticket = false;  // no other start has followed that close
};
// Creates the file if it is missing, and makes it outdated. Call it before opening log.db. Errors:
// `io`.
Result<CloseMark> take_close_mark(const std::string& data_dir);
// Call it after closing log.db. If it fails, the next start merely begins a new epoch.
void write_close_mark(const std::string& data_dir);

}  // namespace dunlin::group
