#pragma once

#include <string>
#include <vector>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

// A read-only connection that presents all shard files as a single database.
struct LogFiles {
  Connection db;
  std::vector<std::string> schemas{"main"};  // each file's SQL schema: `main`, `shard1` and so on
};

// Opens the files for reading, while the daemon may write them. Errors and read-only media: see
// Reader (query.h).
Result<LogFiles> open_log_files(const std::string& path);

// Attaches another SQLite file to the connection, read-only, under the name `schema`.
Result<void> attach(Connection& db, const std::string& path, const std::string& schema);

}  // namespace dunlin::storage
