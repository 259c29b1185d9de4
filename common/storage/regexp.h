#pragma once

#include <functional>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Registers the SQL operator `text REGEXP pattern`, which is true if the pattern matches anywhere
// in the text. It never backtracks, so its time is linear in the length of the text.
// docs/guides/sql.md describes the patterns.
Result<void> register_regexp(Connection& db);
// Implements the SQL function regexp(pattern, text). Fails as soon as `expired` returns true.
void sql_regexp(sqlite3_context* context, sqlite3_value** arguments,
                const std::function<bool()>& expired);

}  // namespace dunlin::storage
