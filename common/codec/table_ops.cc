#include "common/codec/table_ops.h"

#include "common/codec/cbor.h"

namespace dunlin {

namespace {

Result<Seq> decode_snapshot_end(ByteView cbor) {
  CborReader r(cbor);
  DUNLIN_TRY(r.array_of(2));
  DUNLIN_TRY(r.uint());
  return r.uint();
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
  const auto* op = entry.ops.size() == 1 ? std::get_if<TableOp>(&entry.ops[0]) : nullptr;
  if (op == nullptr || op->code != kSnapshotEndCode) return std::nullopt;
  const Result<Seq> first = decode_snapshot_end(op->cbor);
  if (!first.ok() || *first == 0 || *first > entry.seq) return std::nullopt;
  return Interval{*first, entry.seq};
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
