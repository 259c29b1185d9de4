#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "dunlin/bytes.h"

namespace dunlin {

// An SQL value: NULL, INTEGER, REAL, TEXT (normally UTF-8, but not checked) or BLOB.
using SqlValue = std::variant<std::monostate, std::int64_t, double, std::string, Bytes>;
using SqlValues = std::vector<SqlValue>;

// Says why an answer may be wrong or short (docs/reference/http.md, "Warnings").
struct Warning {
  enum class Code {
    incomplete,   // the answer may lack readings
    approximate,  // some values or times are estimates, or rest on doubtful readings
    doubled,      // some readings may count twice
    mixed,        // the answer joins values of different units, kinds or types
    uncorrected,  // some readings do not follow a correction or its undoing
  };
  Code code = Code::incomplete;
  std::string text = {};  // sentences for people; their wording may change

  bool operator==(const Warning&) const = default;
};
using Warnings = std::vector<Warning>;

// Returns the name of a code, as the HTTP API spells it.
constexpr const char* to_string(Warning::Code code) {
  constexpr const char* kNames[] = {"incomplete", "approximate", "doubled", "mixed", "uncorrected"};
  return kNames[static_cast<int>(code)];
}

struct SqlResult {
  std::vector<std::string> columns;
  std::vector<SqlValues> rows;
  bool truncated = false;  // the query had more rows, but a size limit cut them off
  Warnings warnings = {};  // show them to your users
  // What a query knows of each column: "time" for microseconds since 1970 UTC, "bool", "int64",
  // "double", "text", or "" for nothing. Empty for a write.
  std::vector<std::string> types = {};
  std::size_t changed = 0;  // how many rows a write has inserted, changed or deleted
};

}  // namespace dunlin
