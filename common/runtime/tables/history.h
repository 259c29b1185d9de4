#pragma once

#include "common/base/time.h"
#include "dunlin/tables.h"

namespace dunlin::runtime {

// These functions read the past of the tables from a node's logs, while the node may run. A log
// reaches back to its last restatement. All times are those of the authors' clocks.

// Makes a new SQLite file with the tables as the changes up to `time` left them. Returns
// `compacted` if a later restatement has replaced changes.
Result<void> build_tables_as_of(const std::string& data_dir, UtcMicros time,
                                const std::string& file);

// Returns the writes to one row, oldest first, in the columns `time`, `node` and `change`. Includes
// writes that lost a conflict. `key` has the values of the key as text, separated by ", ".
Result<SqlResult> row_history(const std::string& data_dir, const std::string& table,
                              const std::string& key);

// Returns the node's own writes that no gateway holds yet, in the columns `time`, `table`, `key`
// and `change`. Asks the running node, and returns `closed` without it.
Result<SqlResult> outbox(const std::string& data_dir);

}  // namespace dunlin::runtime
