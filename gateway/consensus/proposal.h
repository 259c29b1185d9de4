#pragma once

#include "common/tables/tables.h"

namespace dunlin::gateway {

// What a write would change in the agreed tables.
struct Proposal {
  tables::Change change;  // has whole rows, or definitions
  std::size_t rows = 0;
  SqlResult description = {};  // as SharedTables::dry_run() returns it; only made on request
  SqlResult returned = {};     // the rows of RETURNING

  bool empty() const { return rows == 0 && change.definitions.empty(); }
};

// Runs SQL on the local tables as the write `revision`, and rolls it back. Checks IF REVISION,
// UNIQUE and CHECK. The outcome holds only while the local tables equal those in etcd.
Result<Proposal> propose(tables::Tables& tables, const tables::Sql& sql, std::uint64_t revision,
                         bool describe);

}  // namespace dunlin::gateway
