#pragma once

#include "common/tables/access.h"
#include "common/tables/schema.h"

namespace dunlin::tables {

struct RowText {
  std::string table;
  std::string key;     // the row's key; empty for a schema definition
  std::string change;  // such as "amount += 2, place = van", or "deleted"
};

// Formats each schema definition and row of a change as readable text. Truncates long values, skips
// unknown tables, and flags rows that the author may not write.
std::vector<RowText> describe(const Change& change, const Author& author, Schema& schema);

}  // namespace dunlin::tables
