#pragma once

#include <span>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/log_id.h"
#include "common/tables/definition.h"

namespace dunlin::tables {

// Merges concurrent changes to one row, in memory (docs/internals/tables.md, "How rows merge").
// Merging is order-independent and idempotent, so nodes that receive the same changes converge.

// Identifies when a value was written, and in which log. `log` is an index into MergeRules::logs.
struct Stamp {
  UtcMicros time = 0;
  std::uint32_t log = 0;
  bool operator==(const Stamp&) const = default;
};

struct CellState {
  std::uint32_t column = 0;  // this node's number for the column; 0 means the whole row
  Stamp stamp;
  UtcMicros seen = 0;      // the row's latest write time that the writer knew of
  std::int64_t total = 0;  // for a counter column: the sum of one log's increments
  bool operator==(const CellState&) const = default;
};

// What this node has written in the present generation of a row. Only Repeats reads it.
struct OwnWrites {
  UtcMicros since = 0;    // the time of its insert, or else of its first addition; 0 if unknown
  bool inserted = false;  // `since` is that of an insert
  bool repeated = false;  // the node has begun this generation by repeating that insert
  bool operator==(const OwnWrites&) const = default;
};

struct RowState {
  std::uint64_t generation = 0;  // 0 until the row is first inserted
  std::vector<CellState> cells;  // ordered by column, then by log
  OwnWrites own = {};

  bool exists() const { return generation % 2 == 1; }
  // Returns the time of the latest write to the row, or 0 if there is none. Gateways may add a
  // large offset to their timestamps so that their writes win. If any write has it, so does the
  // result.
  UtcMicros latest() const;
  // These functions look up the merge state of one column; for a counter, also pass the writer's
  // `log`. If there is no such state, find() returns null and cell() adds it.
  CellState* find(std::uint32_t column, const std::uint32_t* log = nullptr);
  CellState& cell(std::uint32_t column, const std::uint32_t* log = nullptr);
  std::int64_t sum(std::uint32_t column) const;  // adds up a counter's totals; wraps around
};

Bytes encode_row_state(const RowState& state);
Result<RowState> decode_row_state(ByteView bytes);

// Returns a - b for counters, which wrap around.
inline std::int64_t counter_difference(std::int64_t a, std::int64_t b) {
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(a) - static_cast<std::uint64_t>(b));
}

// Two synthetic log ids that prevent double counting after a log has forked into two branches.
//
// A counter column is the sum of one running total per log. Suppose that a log's total is 10 at the
// fork, and the discarded branch raises it to 13. That branch moves to a new log, which must add
// only 3. So the counter stores 13 under the id `after`, and -10 under the id `before`.
struct MovedTotals {
  LogId after, before;
};
MovedTotals moved_totals(const LogId& log, Epoch from);

struct MergeColumn {
  std::uint32_t number = 0;  // this node's number for the column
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
  std::uint32_t log = 0;  // this node's number for the log that wrote the value
};
struct IncomingRow {
  std::uint32_t log = 0;
  std::uint64_t generation = 1;
  UtcMicros seen = 0;
  bool from_snapshot = false;  // the values come from a snapshot, so they cause no conflicts
  UtcMicros time = 0;          // timestamp of the row itself; 0 to merge only its values
  std::vector<IncomingCell> cells;
};

// A write that was discarded in favour of a concurrent one.
struct Loss {
  std::size_t column = 0;  // an index into MergeRules::columns
  Value lost, kept;        // `kept` is null if the row was deleted
  Stamp lost_stamp, kept_stamp;
};

// Merges a change into a row and returns whether `state` changed. `values` holds one value per
// column; its contents are unspecified while the row does not exist.
bool merge_row(const MergeRules& rules, const IncomingRow& in, RowState& state,
               std::vector<Value>& values, std::vector<Loss>& losses);

}  // namespace dunlin::tables
