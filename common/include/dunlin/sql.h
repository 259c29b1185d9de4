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

struct SqlResult {
  std::vector<std::string> columns;
  std::vector<SqlValues> rows;
  bool truncated = false;  // the query had more rows, but a size limit cut them off
  // Says in sentences why the answer may mislead: readings are late, withheld or expired, a field
  // has several units, or values of a counter were skipped. Show them to your users.
  std::vector<std::string> warnings = {};
};

}  // namespace dunlin
