#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "common/base/time.h"
#include "common/log/entry.h"
#include "common/log/interval_set.h"
#include "common/log/signer.h"

namespace dunlin {

enum class PayloadCodec : std::uint64_t { columns = 1, columns_zstd = 2 };

// The header fields of a segment. A segment encodes consecutive entries [first, last] of one log,
// and is what nodes store, send and verify. The fields are read from the bytes; do not trust them
// before verification.
struct SegmentHeader {
  LogId log;
  Seq first = 0;
  Seq last = 0;
  Hash before{};  // hash(first - 1)
  // A reader needs the author's control track (key and stream definitions) up to this entry. 0 in
  // segments of the control track itself.
  Seq needs = 0;
  PayloadCodec codec = PayloadCodec::columns;
  std::uint64_t payload_size = 0;  // size after decompression
  ByteView payload;                // points into the encoded segment
  Signature signature{};           // signs head_statement(log, last, hash(last))
};

// The time range of readings taken during one boot while UTC was unknown, in microseconds since
// that boot.
struct BootSpan {
  std::uint64_t boot = 0;
  std::int64_t low = 0;
  std::int64_t high = 0;
  bool operator==(const BootSpan&) const = default;
};
// The maximum number of BootSpans per segment. A segment that would need more records none and gets
// an unbounded time range instead.
inline constexpr std::size_t kBootSpansMax = 64;

// Describes a segment that was verified, or written by us, so that storage and replication need not
// decode it again.
struct SegmentInfo {
  LogId log;
  Seq first = 0;
  Seq last = 0;
  Hash before{};
  Hash after{};  // hash(last)
  Seq needs = 0;
  Hlc hlc_last;  // logical timestamp of the last entry
  std::uint64_t readings = 0;
  std::vector<std::uint64_t> streams;  // Define::id of all Samples inside, ascending
  UtcMicros time_min = 0;  // range of the readings' UTC times; max < min if there are none
  UtcMicros time_max = -1;
  std::vector<BootSpan> boots = {};  // time ranges of the readings without UTC, by boot
  // In a log of table changes: the entries of the last snapshot that ends in this segment.
  std::optional<Interval> restatement = {};

  Interval interval() const { return {first, last}; }
};

// A verified segment on its way to storage or to a peer. Immutable and shared.
struct SegmentRecord {
  SegmentInfo info;
  std::shared_ptr<const Bytes> bytes;  // the encoded segment
  std::vector<Entry> control;          // the decoded entries, only if the log is a control track
};

}  // namespace dunlin
