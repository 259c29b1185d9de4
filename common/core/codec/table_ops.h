#pragma once

#include <optional>
#include <span>
#include <vector>

#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"

namespace dunlin {

// Codes of the log operations for shared tables (docs/internals/tables.md, "The operations"). This
// file parses only their outer structure; common/tables/change.h decodes the contents.

inline constexpr std::uint64_t kChangeCode = 4, kSnapshotEndCode = 5, kMovedCode = 6,
                               kReplacesCode = 11;

// Builds the log operation that marks the end of a snapshot of table changes. The
// snapshot starts at entry `first` and makes all earlier entries of the log obsolete.
TableOp snapshot_end_op(Seq first);
// A snapshot of table changes spans several entries. If `entry` is the end marker of such a
// snapshot, returns the snapshot's range of entries.
std::optional<Interval> snapshot_ended_by(const Entry& entry);

// Says that a snapshot also replaces the beginning of other logs on the same track.
struct Replaces {
  static constexpr std::size_t kLogsMax = 1000;  // this many fit into an entry
  struct Log {
    LogId id;
    Seq last = 0;  // the snapshot has all that the entries up to this one still decide
  };
  Interval snapshot;  // ends with the entry that has this operation
  std::vector<Log> logs;
};
// Encodes at most Replaces::kLogsMax logs. The snapshot starts at entry `first`.
TableOp replaces_op(Seq first, std::span<const Replaces::Log> logs);
// Decodes an entry of a log on `track`. Returns nothing for any other entry, or a malformed one.
std::optional<Replaces> replaces_in(const Entry& entry, Track track);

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
