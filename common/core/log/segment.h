#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/signer.h"

namespace dunlin {

enum class PayloadCodec : std::uint64_t { columns = 1, columns_zstd = 2 };

// The header fields of a segment. A segment encodes consecutive entries [first, last] of one log,
// and is what nodes store, send and verify. The fields are read from the bytes; do not trust them
// before verification.
struct SegmentHeader {
  LogId log;
  Seq first = 0;
  Seq last = 0;
  Hash before{};  // hash of the entry just before the segment
  // To read this segment, a node first needs the author's key and stream definitions. They are in
  // the author's metadata log (its control track), up to this entry. In that log itself, the value
  // is 0.
  Seq needs = 0;
  PayloadCodec codec = PayloadCodec::columns;
  std::uint64_t payload_size = 0;  // size after decompression
  ByteView payload;                // points into the encoded segment
  // The author's signature over the log id and the last entry's sequence number and hash.
  Signature signature{};
};

// The time range of readings taken during one boot while UTC was unknown, in microseconds since
// that boot.
struct BootSpan {
  std::uint64_t boot = 0;
  std::int64_t low = 0;
  std::int64_t high = 0;
  bool operator==(const BootSpan&) const = default;
};
// A segment records a separate time range for each boot in which readings were taken without UTC.
// With more boots than this, it records none and is assumed to cover all times.
inline constexpr std::size_t kBootSpansMax = 64;

// Describes a segment that was verified, or written by us, so that storage and replication need not
// decode it again.
struct SegmentInfo {
  LogId log;
  Seq first = 0;
  Seq last = 0;
  Hash before{};
  Hash after{};  // hash of the last entry
  Seq needs = 0;
  Hlc hlc_last;  // logical timestamp of the last entry
  std::uint64_t readings = 0;
  std::vector<std::uint64_t> streams;  // ids of the streams in the segment, ascending
  UtcMicros time_min = 0;  // range of the readings' UTC times; max < min if there are none
  UtcMicros time_max = -1;
  std::vector<BootSpan> boots = {};  // time ranges of the readings without UTC, by boot
  // A log of table changes contains snapshots that span several entries. This is the range of the
  // last snapshot that ends in this segment, if any.
  std::optional<Interval> snapshot = {};

  Interval interval() const { return {first, last}; }
};

// A verified segment on its way to storage or to a peer. Immutable and shared.
struct SegmentRecord {
  SegmentInfo info;
  std::shared_ptr<const Bytes> bytes;  // the encoded segment
  std::vector<Entry> control;          // the decoded entries, kept only for a node's metadata log
};

}  // namespace dunlin
