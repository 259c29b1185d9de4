#pragma once

#include "common/table/access.h"
#include "common/table/schema.h"

namespace dunlin::table {

struct RowText {
  std::string table;
  std::string key;     // empty for a definition
  std::string change;  // such as "amount += 2, place = van", or "deleted"
};

// Describes each definition and row of a change for people. Cuts long values. Leaves out tables
// that the schema lacks, and marks rows that the author may not write.
std::vector<RowText> describe(const Change& change, const Author& author, Schema& schema);

}  // namespace dunlin::table
