#pragma once

#include <sqlite3.h>

#include <cstdint>
#include <optional>
#include <string>

namespace dunlin::query {

// How our virtual tables use the conditions of a statement to skip data. SQLite checks every
// condition again, so a table may ignore any that does not help.

// Encodes the comparisons =, >=, <=, > and < as '=', ']', '[', '>' and '<'. Returns 0 for other
// operators.
char operator_of(unsigned char op);

// Narrows the range of an integer column by `column op value`. Returns false if nothing can match.
bool narrow(std::int64_t& low, std::int64_t& high, char op, sqlite3_value* value);

// Notes the text that a column must equal. Returns false if nothing can match.
bool equal_text(std::optional<std::string>& wanted, sqlite3_value* value);

}  // namespace dunlin::query
