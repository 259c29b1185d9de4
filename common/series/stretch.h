#pragma once

#include <functional>
#include <set>
#include <vector>

#include "common/series/segment_rows.h"

// The part of a summary that depends on the order of the readings. docs/reference/log_format.md,
// "Summaries", describes the bytes.
namespace dunlin::query {

// The `decimals` of a number that is not a fixed-point decimal.
inline constexpr std::uint8_t kNoDecimals = 255;

// Returns whether a counter has started again from 0. A fall by up to a tenth is only jitter.
inline bool is_reset(double before, double after) {
  return after >= 0 && after < 0.9 * before;
}

// The numbers that one field has in one chunk and one hour of UTC, or in several joined hours.
struct Stretch {
  UtcMicros first_time = 0, last_time = 0;
  double first = 0, last = 0;
  double resets = 0;  // the sum of the values before resets; add `last - first` for the increase
  double area = 0;    // each value but the last, times the microseconds until the next one
  std::int64_t pause = 0;  // the longest time between two values
  std::uint8_t decimals = kNoDecimals;
  // If set, the summary says only that values lie somewhere between the two times.
  bool opaque = false;

  // A Timeline sets these members.
  const Catalog::Log* log = nullptr;
  Seq seq = 0;            // the first entry of its block, which orders values of the same time
  bool released = false;  // retention has released the readings
  bool integers = false;  // SQL shows the values as integers
};

// Encodes the stretches of one field of a decoded chunk. Returns no bytes for a field without
// numbers, and with `only_counter` also for one that does not mostly rise.
Bytes encode_stretches(const SegmentRows& chunk, std::size_t field, bool only_counter);
// Returns the time up to which a stretch that begins at `first_time` may take in the next ones.
using JoinUntil = std::function<UtcMicros(UtcMicros first_time)>;
// Appends the stretches to `out`. With `join`, they are joined as far as it allows, which is much
// faster, and their `area` and `pause` stay 0. Returns `corrupt`, `malformed` or `truncated` for
// invalid input.
Result<void> decode_stretches(ByteView bytes, std::size_t field, const JoinUntil& join,
                              std::vector<Stretch>& out);
// Returns the stretches of the hours that begin at these times, or no bytes if none is left.
Result<Bytes> filter_stretches(ByteView bytes, std::size_t field, const std::set<UtcMicros>& hours);

}  // namespace dunlin::query
