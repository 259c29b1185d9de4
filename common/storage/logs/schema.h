#pragma once

#include <span>
#include <string>

#include "common/storage/file_version.h"

namespace dunlin::storage {

// Returns the SQL scripts that make a log.db, with or without the tables of history. The first
// script gives the version kLogFormat.oldest, and the second one kLogFormat.newest.
std::span<const char* const> schema_steps(bool history);

// Checks that a file is a Dunlin database with a current schema version. Safe while another
// process writes the file. Errors: `not_found` for an empty file, `invalid_argument` for another
// program's, `unsupported` for another version.
Result<void> check_schema(Connection& db, const std::string& path);

}  // namespace dunlin::storage
