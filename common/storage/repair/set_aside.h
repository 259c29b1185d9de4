#pragma once

#include <string>

#include "dunlin/result.h"

namespace dunlin::storage {

// Says which damaged copies of a database stay on the disk. A file that can be built again keeps
// two, so that a fault that repeats cannot fill the disk.
enum class Keep { all, first_and_last };

// Renames a damaged database to "<path>.damaged-<UTC>", with its -wal and -shm, and returns the new
// path. Never overwrites a file.
Result<std::string> set_aside(const std::string& path, Keep keep = Keep::all);

}  // namespace dunlin::storage
