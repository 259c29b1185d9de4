#pragma once

#include <string>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Opens a node's log for reading, while the daemon may write it. Errors and read-only media: see
// Reader (query.h).
Result<Connection> open_log_file(const std::string& path);

// Attaches another SQLite file to the connection, read-only, under the name `schema`.
Result<void> attach(Connection& db, const std::string& path, const std::string& schema);

// Opens any SQLite file read-only, also on a read-only file system.
Result<Connection> open_for_reading(const std::string& path);

}  // namespace dunlin::storage
