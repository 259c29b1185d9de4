#pragma once

#include <optional>
#include <vector>

#include "common/base/time.h"
#include "common/codec/table_ops.h"
#include "common/table/definition.h"

namespace dunlin::table {

// The changes of one transaction. They travel in the log as one operation with the code 4
// (common/doc/tables.md).
struct Change {
  struct Cell {
    std::uint32_t column = 0;  // an index into Part::columns; cells are in this order
    Value value;               // for a counter: the total that this log has added
    UtcMicros time = 0;        // in a restatement only
    std::int64_t added = 0;    // what this change adds to a counter; 0 in a restatement
    bool operator==(const Cell&) const = default;
  };
  struct Row {
    std::uint64_t generation = 1;  // odd: the row exists; even: it was deleted
    std::vector<Value> key;
    // RowState::latest() of the row before the change; 0 in a restatement.
    UtcMicros seen = 0;
    // In a restatement, the stamp of the row itself, or 0 if another log decides it.
    UtcMicros time = 0;
    std::vector<Cell> cells;  // none after a delete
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

  UtcMicros time = 0;             // of the write (stamp_of()); 0 only in a restatement
  std::optional<LogId> restates;  // the log whose changes this restatement repeats
  std::vector<Defined> definitions;
  std::vector<Part> parts;
  bool operator==(const Change&) const = default;
};

// Times of changes are below this limit. In tables where gateways win, a gateway's stamps lie that
// much later, so they beat all others.
inline constexpr UtcMicros kGatewayStamps = UtcMicros{1} << 60;

inline constexpr std::size_t kChangeRowsMax = 1000;

UnknownOp encode_change(const Change& change);
// Decodes strictly. Returns `unsupported` for changes of a later version.
Result<Change> decode_change(ByteView cbor);

}  // namespace dunlin::table
