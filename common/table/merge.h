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
  // Returns a stamp that none of the row exceeds; 0 without one. Agents' times count like those of
  // gateways once a gateway has written to the row.
  UtcMicros latest() const;
  // Returns the cell of a column, or that of one log for a counter; adds it when it is absent.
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

// Totals in moved changes include what the former log had counted before its branches parted. So a
// counter has two cells for the changes that moved from one epoch into a log: the total after the
// last change, and the negative total before the first. These ids stand for the two cells.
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
  std::uint32_t log = 0;  // that of the row, or one of MovedTotals
};
struct IncomingRow {
  std::uint32_t log = 0;
  std::uint64_t generation = 1;
  UtcMicros seen = 0;
  bool restated = false;  // then nothing counts as concurrent
  UtcMicros time = 0;     // of the row itself; 0 if the cells are all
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
