#pragma once

#include <sqlite3.h>

#include <cstdint>
#include <optional>
#include <string>

#include "dunlin/result.h"

namespace dunlin::query {

// Helpers for pushing WHERE constraints down into our virtual tables. SQLite rechecks every
// constraint, so a table may safely ignore any of them.

// Encodes the comparisons =, >=, <=, > and < as '=', ']', '[', '>' and '<'. Returns 0 for other
// operators.
char operator_of(unsigned char op);

// Narrows [low, high] by the constraint `column op value`. Returns false if no row can match.
bool narrow(std::int64_t& low, std::int64_t& high, char op, sqlite3_value* value);

// Refuses a text as a limit of `time`. rewrite_times() misses some, such as those of USING.
Result<void> check_time_bound(sqlite3_value* bound);

// Records the text constraint `column = value` in `wanted`. Returns false if no row can match.
bool equal_text(std::optional<std::string>& wanted, sqlite3_value* value);

}  // namespace dunlin::query
