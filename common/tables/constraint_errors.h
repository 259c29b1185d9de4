#pragma once

#include <string>

#include "dunlin/result.h"

struct sqlite3;

// Says in plain words which constraint a write breaks. SQLite checks some, and we check the others.

namespace dunlin::tables {

// The reason of `exists` when a write repeats a UNIQUE value. A key has kDuplicateKey.
inline constexpr const char* kDuplicateValue = "duplicate_value";
// Reasons of `invalid_argument`.
inline constexpr const char* kMissingValue = "missing_value";
inline constexpr const char* kWrongType = "wrong_type";
inline constexpr const char* kBreaksCheck = "breaks_check";
inline constexpr const char* kMissingParent = "missing_parent";

// `row` names the row for people, as in "the row [fuse] of stock".
Error missing_value(const std::string& row, const std::string& column);
Error breaks_check(const std::string& row, const std::string& check);
Error orphan_error();

// Returns `error` unless the last statement of `db` has broken a constraint.
Error constraint_error(sqlite3* db, const Error& error);

}  // namespace dunlin::tables
