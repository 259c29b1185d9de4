#include "common/storage/file_version.h"

#include <filesystem>

#include "common/base/data_files.h"
#include "common/storage/repair/page_file.h"

namespace dunlin::storage {

namespace {

Error other_version(const std::string& path, std::int64_t version, const FileFormat& format) {
  const std::string found = " version of Dunlin (format " + std::to_string(version) + ")";
  if (version > format.newest)
    return {Errc::unsupported, path + " was written by a newer" + found + "; use that version"};
  return {Errc::unsupported, path + " was written by an older" + found +
                                 ", which this program cannot read; start in an empty folder"};
}

std::int64_t header_number(std::string_view header, std::size_t offset) {
  std::int64_t number = 0;
  for (const std::uint8_t byte : as_bytes(header.substr(offset, 4))) number = number << 8 | byte;
  return number;
}

}  // namespace

Result<std::int64_t> read_version(Connection& db, const std::string& path,
                                  const FileFormat& format) {
  DUNLIN_ASSIGN(const std::int64_t version, db.query_integer("PRAGMA user_version"));
  DUNLIN_ASSIGN(const std::int64_t application, db.query_integer("PRAGMA application_id"));
  const bool is_ours = application == format.application_id;
  if (version == 0 && application == 0) return version;
  if (is_ours && format.reads(version)) return version;
  sqlite3_db_config(db.raw(), SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  if (is_ours) return other_version(path, version, format);
  return Error{Errc::invalid_argument, path + " is a database of another program"};
}

Result<void> write_version(Connection& db, const FileFormat& format, std::int64_t version) {
  const std::string sql = "PRAGMA application_id = " + std::to_string(format.application_id) +
                          "; PRAGMA user_version = " + std::to_string(version);
  return db.execute(sql.c_str());
}

// Reads the header (SQLite file format, 1.3) through SQLite's handle of the file. Closing a
// descriptor of our own would release the locks of all connections of this process.
Result<void> check_file_format(const std::string& path, const FileFormat& format) {
  constexpr int kHeaderSize = 100;
  constexpr std::size_t kTrailerSizeAt = 20, kVersionAt = 60, kApplicationAt = 68;
  if (!database_exists(path)) return {};
  std::string header(kHeaderSize, '\0');
  sqlite3* db = nullptr;
  sqlite3_file* file = nullptr;
  const bool read =
      sqlite3_open_v2(path.c_str(), &db, SQLITE_OPEN_READONLY, nullptr) == SQLITE_OK &&
      sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK &&
      file->pMethods != nullptr &&
      file->pMethods->xRead(file, header.data(), kHeaderSize, 0) == SQLITE_OK;
  sqlite3_close(db);
  const std::int64_t version = header_number(header, kVersionAt);
  if (!read || !header.starts_with("SQLite format 3") ||
      header_number(header, kApplicationAt) != format.application_id || version == 0 ||
      format.reads(version))
    return {};
  // Damage can look like another version. Opening the log then repairs it.
  if (version > format.oldest && as_bytes(header)[kTrailerSizeAt] == kPageTrailerBytes) {
    Result<PageFile> pages = PageFile::open(path, PageFile::Mode::without_wal);
    if (!pages.ok() || pages->read(1).state != PageFile::Page::State::sound) return {};
  }
  return other_version(path, version, format);
}

Result<void> check_data_format(const std::string& data_dir) {
  for (const char* suffix : {"", ".salvaged"})
    DUNLIN_TRY(check_file_format(log_file_in(data_dir) + suffix, kLogFormat));
  DUNLIN_TRY(check_file_format(tables_file_in(data_dir), kTablesFormat));
  std::error_code absent;
  for (std::filesystem::directory_iterator sink(data_dir + "/sinks", absent), end; sink != end;
       sink.increment(absent))
    DUNLIN_TRY(check_file_format(sink->path() / kSinkProgressFile, kProgressFormat));
  return {};
}

}  // namespace dunlin::storage
