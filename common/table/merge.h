#pragma once

#include <span>
#include <vector>

#include "common/base/time.h"
#include "common/log/log_id.h"
#include "common/table/definition.h"

namespace dunlin::table {

// The merge rules for one row, without storage (common/doc/tables.md, "How rows merge"). Nodes that
// merged the same changes in any order, and any number of times, have the same values.

// Who wrote a value, and when. `log` is a local number, an index into MergeRules::logs.
struct Stamp {
  UtcMicros time = 0;
  std::uint32_t log = 0;
  bool operator==(const Stamp&) const = default;
};

struct CellState {
  std::uint32_t column = 0;  // a local number; 0 stands for the row itself
  Stamp stamp;
  UtcMicros seen = 0;      // RowState::latest() when the author wrote
  std::int64_t total = 0;  // of a counter, which has one cell for each log
  bool operator==(const CellState&) const = default;
};

struct RowState {
  std::uint64_t generation = 0;  // 0 before the first insert
  std::vector<CellState> cells;  // ordered by column, then by log

  bool exists() const { return generation % 2 == 1; }
  // Returns an upper bound on the row's stamps, or 0 if it has none. This is the latest time of any
  // cell, plus kGatewayStamps if any cell has that offset.
  UtcMicros latest() const;
  // Both return the cell of a column; for a counter, pass the log. If the cell is absent, find()
  // returns null and cell() adds it.
  CellState* find(std::uint32_t column, const std::uint32_t* log = nullptr);
  CellState& cell(std::uint32_t column, const std::uint32_t* log = nullptr);
  std::int64_t sum(std::uint32_t column) const;  // of all totals; wraps around
};

Bytes encode_row_state(const RowState& state);
Result<RowState> decode_row_state(ByteView bytes);

// Returns a - b for counters, which wrap around.
inline std::int64_t counter_difference(std::int64_t a, std::int64_t b) {
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(a) - static_cast<std::uint64_t>(b));
}

// A counter is the sum of one running total for each log. After a fork, a node moves its changes
// from the losing branch into a new log. Their totals include amounts from before the fork, which
// must not count twice. So the counter adds the total after the last moved change and subtracts the
// total before the first. It stores these two terms under these synthetic log ids.
struct MovedTotals {
  LogId after, before;
};
MovedTotals moved_totals(const LogId& log, Epoch from);

struct MergeColumn {
  std::uint32_t number = 0;  // in CellState::column
  ColumnDefinition definition;
};
struct MergeRules {
  std::span<const MergeColumn> columns;
  std::span<const LogId> logs;

  bool later(const Stamp& a, const Stamp& b) const;
};

struct IncomingCell {
  std::size_t column = 0;  // an index into MergeRules::columns
  const Value* value = nullptr;
  UtcMicros time = 0;
  std::uint32_t log = 0;  // the row's log, or an id from MovedTotals
};
struct IncomingRow {
  std::uint32_t log = 0;
  std::uint64_t generation = 1;
  UtcMicros seen = 0;
  bool restated = false;  // restated cells never count as conflicts
  UtcMicros time = 0;     // stamp of the row itself; 0 if only cells are merged
  std::vector<IncomingCell> cells;
};

// A concurrent write that lost.
struct Loss {
  std::size_t column = 0;  // an index into MergeRules::columns
  Value lost, kept;
  Stamp lost_stamp, kept_stamp;
  bool deleted = false;  // the row was deleted, so nothing was kept
};

// Merges a change into a row. `values` has one value for each column, and means nothing while the
// row does not exist. Returns whether the state changed.
bool merge_row(const MergeRules& rules, const IncomingRow& in, RowState& state,
               std::vector<Value>& values, std::vector<Loss>& losses);

}  // namespace dunlin::table
