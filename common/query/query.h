#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "dunlin/result.h"
#include "dunlin/sql.h"

namespace dunlin::query {

using Value = SqlValue;
using Table = SqlResult;

struct QueryLimits {
  std::size_t rows_max = 10'000;
  std::size_t bytes_max = 8 * 1024 * 1024;  // size of the values in memory
  // Limit on processor time, so that a busy machine does not end a query early. The elapsed time is
  // limited to twice this value.
  std::chrono::milliseconds time_max{5'000};
};

// Reads a log database with SQL and cannot change it. The file is opened read-only, and an
// authorizer refuses everything but SELECT and PRAGMAs that describe the schema. Queries see the
// virtual tables of samples_table.h, a `stream_<name>` for every stream, and the plain tables. They
// also see the replicated tables of tables.db in the same folder, in the schema `tables`.
// Opens all files of a database with several shards and reads them as one.
//
// The daemon may run and write meanwhile; a query sees one state of the database. SQLite's WAL
// needs the -wal and -shm files for that. So the reader must run as the daemon's user or root,
// unless the daemon runs and its files are readable.
//
// On a read-only file system without a WAL, opens the database as immutable. No daemon may start on
// the same disk meanwhile, which is possible behind a read-only bind mount. In all other cases that
// would be unsafe: a reader that ignores a running daemon's WAL reads torn states.
//
// Not thread-safe. When the daemon renames a damaged file (LogStore::open), an open Reader still
// reads the old one.
class Reader {
 public:
  // Returns `not_found` when the file is missing or empty, `unsupported` for another version of the
  // schema, `invalid_argument` for a database of another program. Also limits the memory of SQLite
  // in this whole process to 256 MiB. `tables` names a file to show instead of tables.db.
  static Result<Reader> open(const std::string& path, const std::string& tables = {});
  Reader(Reader&&) noexcept;
  Reader& operator=(Reader&&) noexcept;
  ~Reader();

  // Runs exactly one statement. Binds parameters by position; all must be given. Errors:
  // `invalid_argument` for SQL that is wrong, forbidden or too large, in SQLite's words; `timeout`
  // after time_max; `corrupt` when the database or a needed segment cannot be decoded.
  Result<Table> query(const std::string& sql, std::span<const Value> parameters = {},
                      const QueryLimits& limits = {});

  // Runs one statement and passes its rows to `take` in parts, so that large results need little
  // memory. The last part may be empty. The daemon's WAL grows meanwhile, so
  // `take` must not block for ever. An error of `take` ends the query. Other errors as above.
  using TakeRows = std::function<Result<void>(const Table& part)>;
  Result<void> export_rows(const std::string& sql, std::chrono::milliseconds time_max,
                           const TakeRows& take, std::span<const Value> parameters = {});

  // Returns the SQL schema of each database file: `main`, `shard1` and so on. A table name without
  // a schema means all files.
  const std::vector<std::string>& schemas() const;

  // Returns the UTC, in microseconds, of the first and the last reading of a stream. If only the
  // summary of a day remains, the whole day counts. Returns nothing if the stream has no reading
  // with a known UTC.
  struct Span {
    std::int64_t first = 0, last = 0;
  };
  Result<std::optional<Span>> span_of(const std::string& stream);

  // Returns how many segments all queries of this reader have decoded.
  std::uint64_t segments_decoded() const;

 private:
  struct Impl;
  explicit Reader(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace dunlin::query
