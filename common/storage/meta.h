#pragma once

#include <string>
#include <string_view>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Reads and writes the table `meta`, which holds settings of a database file by key
// (docs/reference/log_format.md).
// read_meta() returns "" for an absent key.
Result<std::string> read_meta(Connection& db, std::string_view key);
Result<std::uint64_t> read_meta_number(Connection& db,
                                       std::string_view key);  // returns 0 for an absent key
Result<void> write_meta(Connection& db, std::string_view key, std::string_view value);
// Makes open readers load their catalogs again, and look at all logs.
Result<void> note_redefined(Connection& db);
// Makes this connection raise the number `catalog` with each new definition, log, anchor or name.
// Readers then need not count those rows, which takes milliseconds in a large fleet.
Result<void> count_catalog_changes(Connection& db);

}  // namespace dunlin::storage
