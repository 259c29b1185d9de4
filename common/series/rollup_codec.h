#pragma once

#include <array>
#include <functional>

#include "common/series/sequence_codec.h"
#include "common/series/totals.h"

// What a gateway keeps beside the readings of a series: their totals by hour, and the newest
// values. docs/reference/log_format.md, "Rollups", describes the bytes.
namespace dunlin::query {

// The hourly aggregates of one field for one UTC day. An hour without values has count 0.
using DayTotals = std::array<Totals, 24>;

Bytes encode_day(const DayTotals& day);
// Inverse of encode_day(). Returns `malformed` or `truncated` for invalid input.
Result<DayTotals> decode_day(ByteView bytes);

// Says which fields get sequences. While a chunk has its readings, only counters are worth the
// room.
enum class Sequenced { counters, all };
// Returns the column `hours` of a chunk whose fields are all decoded and whose UTC is known.
Bytes encode_hours(const SegmentRows& chunk, Sequenced sequenced = Sequenced::all);
// Calls `take` for each hour in which a field has values. `hours` is the column without its
// checksum. Returns `corrupt` for invalid input.
using TakeHour = std::function<void(UtcMicros hour, const Totals& totals)>;
Result<void> read_hours(ByteView hours, std::size_t field, const TakeHour& take);
// Appends the sequences of a field by time, as decode_sequences() does, if `hours` has any. The
// caller need not have verified the checksum of `hours`. Returns `corrupt` for invalid input.
Result<void> read_sequences(ByteView hours, std::size_t field, const Field& declared,
                            const Rollup& blank, std::vector<Rollup>& out);
// Returns the times among which a field has values. The spans are disjoint and sorted.
Result<std::vector<TimeSpan>> read_spans(ByteView hours, std::size_t field);

// Returns the column `hours` without the hours that `keep` rejects, or no bytes if none is left.
// The argument and the result both end with their checksum, as ChunkIndex::Chunk::hours does.
// `field` is the index in the chunk's shape. Returns `corrupt` for invalid input.
using KeepHour = std::function<bool(std::size_t field, UtcMicros hour, const Totals& totals)>;
Result<Bytes> filter_hours(ByteView hours, const KeepHour& keep);

}  // namespace dunlin::query
