#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "common/base/data_files.h"
#include "common/base/shared_tables.h"
#include "common/storage/sqlite.h"

namespace dunlin::tables {

// Reads the recent row changes recorded in tables.db. Another process may write to the file
// concurrently. Not thread-safe.
class ChangeReader {
 public:
  explicit ChangeReader(const std::string& data_dir) : path_(tables_file_in(data_dir)) {}

  // See SharedTables::watch().
  Result<RowEvents> read(const std::string& table, const std::string& cursor);

 private:
  Result<void> open();
  Result<RowEvents> read_lines(const std::string& table, const std::string& cursor);

  const std::string path_;
  ino_t file_ = 0;  // the inode of the open file, which the node may replace
  std::optional<storage::Connection> db_;
};

}  // namespace dunlin::tables
