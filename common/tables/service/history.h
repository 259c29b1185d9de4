#pragma once

#include "common/base/shared_tables.h"
#include "common/base/time/time.h"

namespace dunlin::tables {

// These functions reconstruct table history from a node's logs, even while the node runs. History
// is available back to each log's last compaction. Timestamps come from the writers' clocks.

// Creates an SQLite file containing the tables as of `time`. Returns `compacted` if log compaction
// has since deleted the required changes.
Result<void> build_tables_as_of(const std::string& data_dir, UtcMicros time,
                                const std::string& file);

// Returns the writes to one row, oldest first, in the columns `time`, `node` and `change`. Includes
// writes that lost a conflict. `key` has the values of the key as text, separated by ", ".
Result<SqlResult> row_history(const std::string& data_dir, const std::string& table,
                              const std::string& key);

// A device of a fleet may not define tables, so the tables that it made alone would vanish when it
// joins. If it has such tables, prints the statements for the server on standard output, and
// returns `exists`. The error names the tables whose rows would not follow even then.
Result<void> check_tables_before_join(const std::string& data_dir);

// Returns this node's writes that no gateway stores yet, in the columns `time`, `table`, `key` and
// `change`. `node` must be connected to the node in `data_dir`. Returns `closed` if that node is
// not running.
Result<SqlResult> outbox(SharedTables& node, const std::string& data_dir);

}  // namespace dunlin::tables
