#include "common/storage/logs/log_file.h"

#include <sys/statvfs.h>

#include "common/storage/logs/schema.h"

namespace dunlin::storage {

namespace {

// Returns a path as an SQLite URI file name.
std::string uri_of(const std::string& path, bool immutable) {
  std::string uri = "file:";
  for (const char c : path) {
    if (c == '?' || c == '#' || c == '%') {
      uri += '%' + to_hex(as_bytes(std::string_view(&c, 1)));
    } else {
      uri += c;
    }
  }
  return uri + (immutable ? "?immutable=1" : "");
}

// Calls `open` with the file's SQLite URI. If that fails on a read-only file system, retries with
// `immutable=1`.
template <typename Open>
auto open_readable(const std::string& path, Open open) -> decltype(open(path)) {
  if (!database_exists(path))
    return Error{Errc::not_found,
                 "there is no " + path + "; the agent or gateway makes it at its first start"};
  auto opened = open(uri_of(path, false));
  if (opened.ok() || opened.error().code != Errc::io) return opened;

  struct statvfs medium{};
  if (::statvfs(path.c_str(), &medium) == 0 && (medium.f_flag & ST_RDONLY) != 0) {
    if (!database_exists(path + "-wal")) return open(uri_of(path, true));
    return Error{Errc::io, path +
                               " was not closed properly, and its disk is read-only; copy it with "
                               "its -wal and read the copy"};
  }
  return Error{Errc::io, opened.error().context +
                             "; reading needs write access to its -shm file, so use the"
                             " user of the daemon, or root"};
}

}  // namespace

Result<Connection> open_for_reading(const std::string& path) {
  return open_readable(path, [](const std::string& uri) -> Result<Connection> {
    DUNLIN_ASSIGN(Connection db, Connection::open(uri, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI));
    DUNLIN_TRY(db.query_integer("SELECT count(*) FROM sqlite_schema"));
    return db;
  });
}

Result<void> attach(Connection& db, const std::string& path, const std::string& schema) {
  return open_readable(path, [&](const std::string& uri) -> Result<void> {
    const std::shared_lock lock(file_names_mutex());
    DUNLIN_TRY(db.run("ATTACH ?1 AS " + schema, uri));
    const Result<std::int64_t> read =
        db.query_integer("SELECT count(*) FROM " + schema + ".sqlite_schema");
    if (!read.ok()) (void)db.execute(("DETACH " + schema).c_str());
    return read.ok() ? Result<void>{} : read.error();
  });
}

Result<Connection> open_log_file(const std::string& path) {
  DUNLIN_TRY(check_file_format(path, kLogFormat));
  DUNLIN_ASSIGN(Connection db, open_for_reading(path));
  DUNLIN_TRY(check_schema(db, path));
  // The view `nodes` shows ids as hex text, to allow joins with the tables of readings.
  DUNLIN_TRY(
      db.execute("CREATE TEMP VIEW nodes AS SELECT lower(hex(node)) AS node, name,"
                 " public_key, certificate FROM main.nodes"));
  return db;
}

}  // namespace dunlin::storage
