#pragma once

#include <optional>
#include <vector>

#include "common/core/log/stored.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Keeps the table `anchors`, which converts provisional times to UTC, and the list of this node's
// boots that lack an anchor (docs/reference/log_format.md). Call the functions in a transaction.

// Of the rows of one boot, that with the lowest `seq` counts. An anchor from a later epoch has its
// entry's number plus this, so the boot's own epoch comes first.
inline constexpr std::int64_t kLaterEpochSeq = std::int64_t{1} << 61;
// The row with this `seq` is no anchor. It shows provisional times until one arrives.
inline constexpr std::int64_t kProvisionalSeq = std::int64_t{1} << 62;

// Stores the anchor in entry `seq` of the control log `log`. Ignores one with a negative time.
Result<void> add_anchor(Connection& db, const LogId& log, Seq seq, const TimeAnchor& anchor);

// Lets queries see the provisional times of a stored segment, if its boot has no anchor yet. A
// clock that was never set tells other nodes nothing, so such times show only if they are `own`, or
// with an `arrival`. The newest boot of the node then counts on from that time, as an estimate.
Result<void> show_provisional_times(Connection& db, const SegmentInfo& segment, bool own,
                                    std::optional<UtcMicros> arrival);

// Notes that this node has written readings in the boot `span` into `log`. `after` counts only
// for the boot's first readings. Does nothing if the boot has its anchor.
Result<void> note_unanchored(Connection& db, const LogId& log, const BootSpan& span,
                             UtcMicros after);
// Returns the noted boots whose anchors add_anchor() has not stored, oldest first.
Result<std::vector<UnanchoredBoot>> read_unanchored(Connection& db);

}  // namespace dunlin::storage
