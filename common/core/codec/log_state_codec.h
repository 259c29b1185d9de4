#pragma once

#include "common/core/codec/cbor.h"
#include "common/core/log/log_state.h"

namespace dunlin {

// Serialises a LogState for storage (docs/reference/log_format.md). Omits the log id, which is
// stored in separate SQL columns.
Bytes encode_log_state(const LogState& state);
Result<LogState> decode_log_state(const LogId& log, ByteView bytes);

// Encodes an interval set as [first, last, first, last ...], where each number is the difference to
// the one before. Messages use this form, too.
void encode_intervals(CborWriter& writer, const IntervalSet& set);
Result<IntervalSet> decode_intervals(CborReader& reader);

}  // namespace dunlin
