#pragma once

#include <span>
#include <vector>

#include "common/core/log/segment.h"

namespace dunlin {

// The version of the segment format. A segment is a signed run of consecutive log entries; see
// docs/reference/wire_format.md, "Segments".
inline constexpr std::uint64_t kSegmentFormat = 2;

// The target size of a segment's entries, measured in canonical CBOR. Typical sensor data then
// compresses to about 20 KB: enough to amortise the signature, yet small enough for a device.
inline constexpr std::size_t kSegmentTargetBytes = 128 * 1024;

// An entry's chain hash and encoded size.
struct ChainLink {
  Hash after{};                     // the chain hash up to and including this entry
  std::size_t canonical_bytes = 0;  // size of the entry's canonical encoding
};

// Consecutive entries with their chain links, one for each entry.
struct ChainView {
  std::span<const Entry> entries;
  std::span<const ChainLink> links;

  ChainView first(std::size_t n) const { return {entries.first(n), links.first(n)}; }
  ChainView from(std::size_t n) const { return {entries.subspan(n), links.subspan(n)}; }
};
struct Chain {
  std::vector<Entry> entries;
  std::vector<ChainLink> links;

  // Appends `entry`; `before` is the previous entry's chain hash. Returns `too_large` if the entry
  // exceeds kEntryBytesMax.
  Result<ChainLink> add(Entry entry, const Hash& before);
  bool empty() const { return entries.empty(); }
  void clear() {
    entries.clear();
    links.clear();
  }
  operator ChainView() const { return {entries, links}; }
};

// Encodes and signs consecutive entries in as few segments as the format limits allow. `before` is
// the hash before the first entry. Makes one signature for each segment.
Result<std::vector<SegmentRecord>> build_segments(const LogId& log, const Hash& before, Seq needs,
                                                  ChainView chain, Signer& signer);

// Encodes consecutive entries as one segment with an existing `signature` of the last entry. Does
// not check the signature. Returns `too_large` above the format limits.
Result<SegmentRecord> build_signed_segment(const LogId& log, const Hash& before, Seq needs,
                                           ChainView chain, const Signature& signature);

// Parses the header of an encoded segment; `header.payload` points into `bytes`.
Result<SegmentHeader> parse_segment(ByteView bytes);
// Reverses parse_segment(). Checks nothing.
Bytes encode_segment(const SegmentHeader& header);

// Returns the columns as one zstd frame, which states their size.
struct EncodedColumns;
Bytes compress_columns(const EncodedColumns& columns);

// Returns the payload, decompressed if necessary: the columns of the entries.
Result<Bytes> payload_of(const SegmentHeader& header);

// Decodes the entries without hashing them, which is several times cheaper. For segments that were
// verified before they were stored.
Result<std::vector<Entry>> decode_entries(const SegmentHeader& header);

// Holds a segment that is decoded but not yet authenticated. Before trusting it, check its final
// hash (`info.after`) against its signature, or against the next segment if that one is verified.
struct DecodedSegment {
  SegmentInfo info;
  std::vector<Entry> entries;
  std::size_t canonical_bytes = 0;       // uncompressed size of the entries; measures decoding work
  std::uint64_t unknown_operations = 0;  // operations of newer minor versions
};
Result<DecodedSegment> decode_segment(const SegmentHeader& header);

// The hash of each entry of a segment, preceded by the hash of the entry before the segment. Used
// to find the entry at which two versions of a log diverge.
struct EntryHashes {
  Seq before = 0;  // the sequence number just before the segment
  std::vector<Hash> hashes;

  bool covers(Seq seq) const { return seq >= before && seq - before < hashes.size(); }
  // Returns the chain hash of entry `seq`. Requires covers(seq).
  const Hash& at(Seq seq) const { return hashes[static_cast<std::size_t>(seq - before)]; }
};
Result<EntryHashes> entry_hashes(const SegmentHeader& header);

}  // namespace dunlin
