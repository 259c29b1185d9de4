#pragma once

#include <optional>

#include "common/log/entry.h"
#include "common/log/interval_set.h"

namespace dunlin {

// The operations of the tables track, as far as nodes without tables must understand them
// (common/doc/tables.md, "The operations"). common/table/change.h decodes the changes themselves.

inline constexpr std::uint64_t kChangeCode = 4, kRestatedCode = 5, kMovedCode = 6;

// Returns the operation that ends a restatement: a run of entries, starting at `first`, that
// replaces all earlier entries of the log.
UnknownOp restated_op(Seq first);
// Returns the entries of the restatement that this entry ends; nothing for other entries.
std::optional<Interval> restatement_of(const Entry& entry);

// Wraps a table change together with its original epoch `from`. The repair of a diverged log uses
// this when it moves the change into a new epoch.
UnknownOp moved_op(Epoch from, const UnknownOp& change);

struct ChangeBytes {
  ByteView cbor;  // points into the operation; empty if a wrapper is malformed
  std::optional<Epoch> moved_from = {};
};
// Returns the change in an operation; nothing for operations of other kinds.
std::optional<ChangeBytes> change_in(const Op& op);

}  // namespace dunlin
