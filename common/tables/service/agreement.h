#pragma once

#include <functional>

#include "common/base/shared_tables.h"
#include "common/tables/tables.h"

namespace dunlin::tables {

// The result of a write to the tables, or of its dry run.
struct WriteOutcome {
  SharedTables::Written written;
  SqlResult changes = {};  // for a dry run: the changes that the write would make
};

// Runs on the thread that owns the tables. If it returns an operation, that thread appends the
// operation to the node's log and commits. A step may run twice, and may outlive its caller.
using TableStep = std::function<Result<Written>(Tables&)>;
// Runs a step and waits for it. Has the errors of SharedTables::write(). Thread-safe.
using RunTableStep = std::function<Result<SharedTables::Written>(TableStep)>;

// Makes the writes to agreed tables for a TableService. A gateway with [consensus] has one.
class Agreement {
 public:
  // At most this many calls of write() wait at a time. Further ones return `backpressure` at once.
  static constexpr std::size_t kWaitingMax = 4;

  virtual ~Agreement() = default;
  // Runs on the writer's thread, so that other writes do not wait for it. Thread-safe.
  virtual Result<WriteOutcome> write(const Sql& sql, bool dry) = 0;
};
using StartAgreement = std::function<std::unique_ptr<Agreement>(RunTableStep)>;

}  // namespace dunlin::tables
