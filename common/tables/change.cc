#include "common/tables/change.h"

#include <algorithm>

#include "common/core/log/limits.h"

namespace dunlin::tables {

namespace {

constexpr std::uint64_t kItems = 5;  // number of CBOR items in an encoded change

// Returns the number of CBOR array items that encode one written value.
std::uint64_t items_of_cell(const std::optional<LogId>& snapshot_of) {
  return snapshot_of ? 3 : 2;
}

void encode_row(CborWriter& w, const Change& change, const Change::Row& row) {
  w.array(2 + row.key.size() + row.cells.size() * items_of_cell(change.snapshot_of));
  w.uint(row.generation);
  // Store the row's previous timestamp as a difference from the time of the change, to save bytes.
  w.integer(change.snapshot_of ? row.time : change.time - row.seen);
  for (const Value& key : row.key) encode_value(w, key);
  for (const Change::Cell& cell : row.cells) {
    w.uint(cell.column);
    if (cell.added != 0) {
      w.array(2);
      w.integer(cell.added);
    }
    encode_value(w, cell.value);
    if (change.snapshot_of) w.integer(cell.time);
  }
}

// Decodes a timestamp and checks that it is in [0, end).
Result<UtcMicros> decode_stamp(CborReader& r, UtcMicros end = 2 * kGatewayStamps) {
  DUNLIN_ASSIGN(const std::int64_t time, r.integer());
  if (time < 0 || time >= end) return r.error(Errc::malformed, "a time out of range");
  return time;
}

Result<Change::Row> decode_row(CborReader& r, const Change& change, const Change::Part& part,
                               std::uint64_t keys) {
  Change::Row row;
  const std::uint64_t items_each = items_of_cell(change.snapshot_of);
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items < 2 + keys || (items - 2 - keys) % items_each != 0) {
    return r.error(Errc::malformed, "a row with another number of items");
  }
  DUNLIN_ASSIGN(row.generation, r.uint());
  if (row.generation == 0 || row.generation > kSeqMax) {
    return r.error(Errc::malformed, "a generation out of range");
  }
  if (change.snapshot_of) {
    DUNLIN_ASSIGN(row.time, decode_stamp(r));
  } else {
    DUNLIN_ASSIGN(const std::int64_t before, r.integer());
    if (before > change.time || before <= change.time - 2 * kGatewayStamps) {
      return r.error(Errc::malformed, "a time out of range");
    }
    row.seen = change.time - before;
  }
  for (std::uint64_t i = 0; i < keys; ++i) {
    DUNLIN_ASSIGN(row.key.emplace_back(), decode_value(r));
    if (row.key.back().is_null()) return r.error(Errc::malformed, "a key with null");
  }
  for (std::uint64_t left = (items - 2 - keys) / items_each; left > 0; --left) {
    Change::Cell cell;
    DUNLIN_ASSIGN(const std::uint64_t column, r.uint());
    if (column >= part.columns.size() ||
        (!row.cells.empty() && column <= row.cells.back().column)) {
      return r.error(Errc::malformed, "cells out of order");
    }
    cell.column = static_cast<std::uint32_t>(column);
    if (!change.snapshot_of && r.peek() == CborReader::Type::array) {
      DUNLIN_TRY(r.array_of(2));
      DUNLIN_ASSIGN(cell.added, r.integer());
      if (cell.added == 0) return r.error(Errc::malformed, "a counter that does not change");
    }
    DUNLIN_ASSIGN(cell.value, decode_value(r));
    if (change.snapshot_of) {
      DUNLIN_ASSIGN(cell.time, decode_stamp(r));
    }
    row.cells.push_back(std::move(cell));
  }
  if (change.snapshot_of && row.time == 0 && row.cells.empty()) {
    return r.error(Errc::malformed, "a row that says nothing");
  }
  if (row.generation % 2 == 0 && !row.cells.empty()) {
    return r.error(Errc::malformed, "a deleted row with values");
  }
  return row;
}

Result<Change::Part> decode_part(CborReader& r, const Change& change, std::size_t& rows_left) {
  Change::Part part;
  DUNLIN_TRY(r.array_of(4));
  DUNLIN_ASSIGN(part.table, r.uint());
  if (std::any_of(change.parts.begin(), change.parts.end(),
                  [&](const Change::Part& other) { return other.table == part.table; })) {
    return r.error(Errc::malformed, "a table twice");
  }
  DUNLIN_ASSIGN(const std::uint64_t columns, r.array());
  for (std::uint64_t i = 0; i < columns; ++i) {
    DUNLIN_ASSIGN(const DefinitionId column, r.uint());
    if (std::find(part.columns.begin(), part.columns.end(), column) != part.columns.end()) {
      return r.error(Errc::malformed, "a column twice");
    }
    part.columns.push_back(column);
  }
  DUNLIN_ASSIGN(const std::uint64_t keys, r.uint());
  if (keys == 0 || keys > 16) return r.error(Errc::malformed, "a key has 1 to 16 columns");
  DUNLIN_ASSIGN(const std::uint64_t rows, r.array());
  if (rows == 0) return r.error(Errc::malformed, "a table without rows");
  if (rows > rows_left) return r.error(Errc::too_large, "more than 1000 rows");
  rows_left -= static_cast<std::size_t>(rows);
  Bytes last;
  for (std::uint64_t i = 0; i < rows; ++i) {
    DUNLIN_ASSIGN(part.rows.emplace_back(), decode_row(r, change, part, keys));
    Bytes key = encode_key(part.rows.back().key);
    if (key <= last) return r.error(Errc::malformed, "rows out of order");
    last = std::move(key);
  }
  return part;
}

Result<std::optional<LogId>> decode_snapshot_of(CborReader& r) {
  if (r.peek() == CborReader::Type::null) {
    DUNLIN_TRY(r.null());
    return {std::nullopt};
  }
  LogId log;
  DUNLIN_TRY(r.array_of(3));
  DUNLIN_TRY(r.bytes_into(log.node.bytes));
  DUNLIN_ASSIGN(log.epoch.value, r.uint());
  DUNLIN_ASSIGN(log.track.value, r.uint());
  return {log};
}

}  // namespace

TableOp encode_change(const Change& change) {
  TableOp op{.code = kChangeCode};
  CborWriter w(op.cbor);
  w.array(kItems);
  w.uint(kChangeCode);
  w.integer(change.time);
  if (change.snapshot_of) {
    w.array(3);
    w.bytes(change.snapshot_of->node.bytes);
    w.uint(change.snapshot_of->epoch.value);
    w.uint(change.snapshot_of->track.value);
  } else if (change.as_agent) {
    w.boolean(true);
  } else {
    w.null();
  }
  w.array(change.definitions.size());
  for (const Change::Defined& defined : change.definitions) {
    w.array(2);
    w.integer(defined.time);
    encode_definition(w, defined.definition);
  }
  w.array(change.parts.size());
  for (const Change::Part& part : change.parts) {
    w.array(4);
    w.uint(part.table);
    w.array(part.columns.size());
    for (const DefinitionId column : part.columns) w.uint(column);
    w.uint(part.rows.front().key.size());
    w.array(part.rows.size());
    for (const Change::Row& row : part.rows) encode_row(w, change, row);
  }
  return op;
}

Result<Change> decode_change(ByteView cbor) {
  if (cbor.size() > kEntryBytesMax) return {Errc::too_large, "a change above 48 KiB"};
  CborReader r(cbor);
  Change change;
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items > kItems) return r.error(Errc::unsupported, "a change of a later version");
  if (items < kItems) return r.error(Errc::malformed, "a change with too few items");
  DUNLIN_ASSIGN(const std::uint64_t code, r.uint());
  if (code != kChangeCode) return r.error(Errc::malformed, "not a change");
  DUNLIN_ASSIGN(change.time, decode_stamp(r, kGatewayStamps));
  if (r.peek() == CborReader::Type::boolean) {
    DUNLIN_ASSIGN(change.as_agent, r.boolean());
    if (!change.as_agent) return r.error(Errc::malformed, "false in place of null");
  } else {
    DUNLIN_ASSIGN(change.snapshot_of, decode_snapshot_of(r));
  }
  if (!change.snapshot_of && change.time == 0) {
    return r.error(Errc::malformed, "a change without a time");
  }
  DUNLIN_ASSIGN(const std::uint64_t definitions, r.array());
  for (std::uint64_t i = 0; i < definitions; ++i) {
    DUNLIN_TRY(r.array_of(2));
    DUNLIN_ASSIGN(const UtcMicros time, decode_stamp(r, kGatewayStamps));
    if (time == 0) return r.error(Errc::malformed, "a definition without a time");
    DUNLIN_ASSIGN(Definition definition, decode_definition(r));
    change.definitions.push_back({std::move(definition), time});
  }
  DUNLIN_ASSIGN(const std::uint64_t parts, r.array());
  std::size_t rows_left = kChangeRowsMax;
  for (std::uint64_t i = 0; i < parts; ++i) {
    DUNLIN_ASSIGN(change.parts.emplace_back(), decode_part(r, change, rows_left));
  }
  DUNLIN_TRY(r.finish());
  return change;
}

}  // namespace dunlin::tables
