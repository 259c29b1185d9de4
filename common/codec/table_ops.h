#pragma once

#include <optional>

#include "common/log/entry.h"
#include "common/log/interval_set.h"

namespace dunlin {

// Codes of the log operations for shared tables (docs/internals/tables.md, "The operations"). This
// file parses only their outer structure; common/table/change.h decodes the contents.

inline constexpr std::uint64_t kChangeCode = 4, kSnapshotEndCode = 5, kMovedCode = 6;

// Builds the log operation that marks the end of a snapshot of table changes. The
// snapshot starts at entry `first` and makes all earlier entries of the log obsolete.
TableOp snapshot_end_op(Seq first);
// A snapshot of table changes spans several entries. If `entry` is the end marker of such a
// snapshot, returns the snapshot's range of entries.
std::optional<Interval> snapshot_ended_by(const Entry& entry);

// Wraps a table change that a node copies to a new log because its old log has two conflicting
// versions (a fork). `from` identifies the old log.
TableOp moved_op(Epoch from, const TableOp& change);

struct ChangeBytes {
  // The encoded change, as a view into the operation. Empty if the operation is malformed.
  ByteView cbor;
  std::optional<Epoch> moved_from = {};
};
// Extracts the encoded table change from `op`; returns nullopt if `op` is not a table change.
std::optional<ChangeBytes> change_in(const Op& op);

}  // namespace dunlin
