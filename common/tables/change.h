#pragma once

#include <optional>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/codec/table_ops.h"
#include "common/tables/definition.h"

namespace dunlin::tables {

// The table changes of one transaction. The log stores them as one operation with opcode 4
// (docs/internals/tables.md).
struct Change {
  struct Cell {
    std::uint32_t column = 0;  // index into Part::columns; the values are sorted by it
    Value value;               // for a counter column: the sum of all increments in this log
    UtcMicros time = 0;        // when the value was written; set only in a snapshot of the tables
    std::int64_t added = 0;    // what this change adds to a counter; 0 in a snapshot
    bool operator==(const Cell&) const = default;
  };
  struct Row {
    std::uint64_t generation = 1;  // an odd number means that the row exists; even: it was deleted
    std::vector<Value> key;
    // The newest timestamp that the author saw in the row before this change. Merging uses it to
    // detect concurrent writes. It is 0 in a snapshot of the tables.
    UtcMicros seen = 0;
    // The row's own timestamp; each value has another. It is set only in a snapshot, which replaces
    // a log's earlier changes, and only if one of those changes gave the row this timestamp.
    UtcMicros time = 0;
    std::vector<Cell> cells;  // the written values; empty for a delete
    bool operator==(const Row&) const = default;
  };
  struct Part {
    DefinitionId table = 0;
    std::vector<DefinitionId> columns;
    std::vector<Row> rows;  // in ascending order of encode_key()
    bool operator==(const Part&) const = default;
  };
  struct Defined {
    Definition definition;
    UtcMicros time = 0;
    bool operator==(const Defined&) const = default;
  };

  UtcMicros time = 0;  // time of the write; may be 0 in a snapshot of the tables
  // If this change is part of a snapshot, names the log whose earlier writes the snapshot repeats.
  std::optional<LogId> snapshot_of;
  std::vector<Defined> definitions;
  std::vector<Part> parts;
  bool as_agent = false;  // the rows get an agent's stamps, whatever rights their author has
  bool operator==(const Change&) const = default;
};

// An offset greater than any valid time of a change. In tables with `MERGE gateways`, gateways add
// it to their timestamps, so that their writes beat those of all agents.
inline constexpr UtcMicros kGatewayStamps = UtcMicros{1} << 60;

// In Part::columns, the complement of a column's id marks values that have the stamp kWeakStamp.
// Every ordinary write beats them. They are the rows that a migration inserts, and filled values.
constexpr DefinitionId weak_id(DefinitionId column) {
  return ~column;
}
inline constexpr UtcMicros kWeakStamp = 1;

inline constexpr std::size_t kChangeRowsMax = 1000;

TableOp encode_change(const Change& change);
// Decodes and validates a change. Returns `unsupported` if it uses a newer format.
Result<Change> decode_change(ByteView cbor);

}  // namespace dunlin::tables
