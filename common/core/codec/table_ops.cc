#include "common/core/codec/table_ops.h"

#include "common/core/codec/cbor.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

const TableOp* only_table_op(const Entry& entry) {
  return entry.ops.size() == 1 ? std::get_if<TableOp>(&entry.ops[0]) : nullptr;
}

Result<Seq> decode_snapshot_end(ByteView cbor) {
  CborReader r(cbor);
  DUNLIN_TRY(r.array_of(2));
  DUNLIN_TRY(r.uint());
  return r.uint();
}

Result<Replaces> decode_replaces(ByteView cbor, Track track) {
  CborReader r(cbor);
  Replaces replaces;
  DUNLIN_TRY(r.array_of(3));
  DUNLIN_TRY(r.uint());
  DUNLIN_ASSIGN(replaces.snapshot.first, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t logs, r.array());
  if (logs > Replaces::kLogsMax) return {Errc::malformed, "too many logs"};
  replaces.logs.resize(static_cast<std::size_t>(logs));
  for (auto& [id, last] : replaces.logs) {
    id.track = track;
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_TRY(r.bytes_into(id.node.bytes));
    DUNLIN_ASSIGN(id.epoch.value, r.uint());
    DUNLIN_ASSIGN(last, r.uint());
    if (last == 0 || last > kSeqMax) return {Errc::malformed, "no such entry"};
  }
  return replaces;
}

Result<ChangeBytes> decode_moved(ByteView cbor) {
  CborReader r(cbor);
  DUNLIN_TRY(r.array_of(3));
  DUNLIN_TRY(r.uint());
  DUNLIN_ASSIGN(const std::uint64_t from, r.uint());
  DUNLIN_ASSIGN(const ByteView change, r.bytes());
  return ChangeBytes{change, Epoch{from}};
}

}  // namespace

TableOp snapshot_end_op(Seq first) {
  TableOp op{.code = kSnapshotEndCode};
  CborWriter w(op.cbor);
  w.array(2);
  w.uint(kSnapshotEndCode);
  w.uint(first);
  return op;
}

std::optional<Interval> snapshot_ended_by(const Entry& entry) {
  const TableOp* const op = only_table_op(entry);
  if (op == nullptr || op->code != kSnapshotEndCode) return std::nullopt;
  const Result<Seq> first = decode_snapshot_end(op->cbor);
  if (!first.ok() || *first == 0 || *first > entry.seq) return std::nullopt;
  return Interval{*first, entry.seq};
}

TableOp replaces_op(Seq first, std::span<const Replaces::Log> logs) {
  TableOp op{.code = kReplacesCode};
  CborWriter w(op.cbor);
  w.array(3);
  w.uint(kReplacesCode);
  w.uint(first);
  w.array(logs.size());
  for (const auto& [id, last] : logs) {
    w.array(3);
    w.bytes(id.node.bytes);
    w.uint(id.epoch.value);
    w.uint(last);
  }
  return op;
}

std::optional<Replaces> replaces_in(const Entry& entry, Track track) {
  const TableOp* const op = only_table_op(entry);
  if (op == nullptr || op->code != kReplacesCode) return std::nullopt;
  Result<Replaces> replaces = decode_replaces(op->cbor, track);
  if (!replaces.ok() || replaces->snapshot.first == 0 || replaces->snapshot.first > entry.seq)
    return std::nullopt;
  replaces->snapshot.last = entry.seq;
  return *std::move(replaces);
}

TableOp moved_op(Epoch from, const TableOp& change) {
  TableOp op{.code = kMovedCode};
  CborWriter w(op.cbor);
  w.array(3);
  w.uint(kMovedCode);
  w.uint(from.value);
  w.bytes(change.cbor);
  return op;
}

std::optional<ChangeBytes> change_in(const Op& op) {
  const auto* unknown = std::get_if<TableOp>(&op);
  if (unknown == nullptr) return std::nullopt;
  if (unknown->code == kChangeCode) return ChangeBytes{unknown->cbor};
  if (unknown->code != kMovedCode) return std::nullopt;
  const Result<ChangeBytes> moved = decode_moved(unknown->cbor);
  return moved.ok() ? *moved : ChangeBytes{};
}

}  // namespace dunlin
