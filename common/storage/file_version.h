#pragma once

#include <string>

#include "common/storage/sqlite.h"

// Refuses database files whose version this program cannot read, and leaves them as they are.
namespace dunlin::storage {

// A kind of SQLite file, and the one or two values of its user_version that this program reads.
struct FileFormat {
  std::int64_t application_id = 0;
  std::int64_t oldest = 0, newest = 0;

  bool reads(std::int64_t version) const { return version == oldest || version == newest; }
};

// A log has the newest version if it has the tables of a gateway's history, and else the oldest.
inline constexpr FileFormat kLogFormat{0x444e4c4e, 14, 16};     // "DNLN" in ASCII
inline constexpr FileFormat kSegmentsFormat{0x444e4c58, 2, 2};  // "DNLX" in ASCII
inline constexpr FileFormat kTablesFormat{0, 9, 9};
inline constexpr FileFormat kProgressFormat{0, 3, 3};

// Returns the version of an open file, or 0 for a new one. Errors: `unsupported` with advice for
// another version, and `invalid_argument` for a file of another program.
Result<std::int64_t> read_version(Connection& db, const std::string& path,
                                  const FileFormat& format);
// Marks a file as having this format and version.
Result<void> write_version(Connection& db, const FileFormat& format, std::int64_t version);

// Returns `unsupported` with advice if the file is too old or too new. Call it before opening the
// file, because even a reader creates or changes the -wal and -shm files. Accepts a missing or
// unreadable file.
Result<void> check_file_format(const std::string& path, const FileFormat& format);
// Does the same for all databases of a node's data directory, or of its snapshot.
Result<void> check_data_format(const std::string& data_dir);

}  // namespace dunlin::storage
