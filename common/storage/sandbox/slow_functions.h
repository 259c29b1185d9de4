#pragma once

#include <functional>

#include "common/storage/sqlite.h"

// SQLite asks its progress handler only between rows, so the functions of one row could run for
// hours. These two limits keep a row within seconds, if the connection also limits its values.
namespace dunlin::storage {

// Replaces the functions whose time can grow faster than their arguments, such as LIKE, trim() and
// printf(). A call gives the same result as before, but fails if it could take more than about a
// second or overflow the stack, or if `expired` returns true. LIKE and GLOB then use no index.
Result<void> limit_slow_functions(Connection& db, std::function<bool()> expired);

// Returns `invalid_argument` if a statement expands to more than some 2,000 function calls.
Result<void> check_program_size(sqlite3_stmt* statement);

}  // namespace dunlin::storage
