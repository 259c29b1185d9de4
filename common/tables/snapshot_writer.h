#pragma once

#include <deque>
#include <map>
#include <memory>
#include <set>

#include "common/tables/access.h"
#include "common/tables/store.h"

namespace dunlin::tables {

// Builds a snapshot of a node's table writes that are still in effect, which lets
// the node delete its older log entries. It contains cell values, counter totals and row deletions.
//
// The snapshot is built incrementally, and the tables may change between steps. That is safe
// because cells retain their original timestamps, so newer writes still win.
class SnapshotWriter {
 public:
  // Covers `logs`, which include `self.log` and share its track.
  SnapshotWriter(Store& store, const Author& self, std::set<LogId> logs);
  ~SnapshotWriter();

  // Scans up to 2,000 rows. Returns the snapshot's next log operation, if one is complete.
  Result<std::optional<TableOp>> step();
  bool done() const { return read_all_ && ready_.empty(); }

 private:
  class Builder;
  Builder& builder_of(const LogId& log);
  Result<void> add_definitions(const LogId& id);
  Result<void> read_rows();
  Result<void> add_row(RowState& state, std::uint32_t log);

  Store& store_;
  const bool may_define_;
  const std::set<LogId> logs_;
  // Holds one snapshot builder for each log id. Besides `logs_`, there may be
  // artificial ids that hold counter totals (see MovedTotals).
  std::map<LogId, std::unique_ptr<Builder>> builders_;
  std::deque<TableOp> ready_;
  // The table and key of the row that was read last. The scan continues after that row.
  std::uint32_t table_ = 0;
  Bytes key_;
  bool begun_ = false, read_all_ = false;
};

}  // namespace dunlin::tables
