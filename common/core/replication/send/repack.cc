#include "common/core/replication/send/repack.h"

#include <algorithm>
#include <span>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"

namespace dunlin::replication {

namespace {

// The header of a segment this large is too small a part of it to be worth a merge.
constexpr std::size_t kWorthAloneBytes = 4096;
constexpr std::size_t kMergedCanonicalBytes = 64 * 1024;  // bounds the memory

// Merges the oldest of `segments` with those that continue it, and appends the result to `out`,
// oldest first. Returns how many segments it has used.
Result<std::size_t> merge_oldest(std::span<const StoredSegment> segments, Interval wanted,
                                 Signer& signer, Verifier& verifier,
                                 std::vector<StoredSegment>& out) {
  Chain chain;
  SegmentHeader last;
  Hash before{}, hash{};
  Seq needs = 0;
  std::size_t used = 0, canonical = 0;
  for (; used < segments.size() && canonical < kMergedCanonicalBytes; ++used) {
    DUNLIN_ASSIGN(const SegmentHeader header,
                  parse_segment(segments[segments.size() - 1 - used].bytes));
    if (used > 0 && (header.first != last.last + 1 || header.before != hash)) break;
    if (used == 0) before = hash = header.before;
    DUNLIN_ASSIGN(std::vector<Entry> entries, decode_entries(header));
    for (Entry& entry : entries) {
      const Seq seq = entry.seq;
      Chain unwanted;
      const bool keeps = wanted.first <= seq && seq <= wanted.last;
      DUNLIN_ASSIGN(const ChainLink link, (keeps ? chain : unwanted).add(std::move(entry), hash));
      hash = link.after;
      if (seq < wanted.first) before = hash;
      if (keeps) canonical += link.canonical_bytes;
    }
    needs = std::max(needs, header.needs);
    last = header;
  }
  DUNLIN_TRY(verifier.verify(signer.public_key(), head_statement(last.log, last.last, hash),
                             last.signature));
  DUNLIN_ASSIGN(const std::vector<SegmentRecord> built,
                build_segments(last.log, before, needs, chain, signer));
  for (const SegmentRecord& each : built) out.push_back({each.info.interval(), *each.bytes});
  return used;
}

}  // namespace

std::vector<StoredSegment> repack(const std::vector<StoredSegment>& segments, Interval wanted,
                                  Signer& signer, Verifier& verifier) {
  std::vector<StoredSegment> out;
  std::span<const StoredSegment> rest = segments;
  while (!rest.empty()) {
    const StoredSegment& oldest = rest.back();
    const bool whole = wanted.first <= oldest.interval.first && oldest.interval.last <= wanted.last;
    const bool fine = whole && (rest.size() == 1 || oldest.bytes.size() >= kWorthAloneBytes);
    const Result<std::size_t> merged =
        fine ? Result<std::size_t>(0) : merge_oldest(rest, wanted, signer, verifier, out);
    const std::size_t used = merged.ok() ? *merged : 0;
    if (used == 0) out.push_back(oldest);
    rest = rest.first(rest.size() - std::max<std::size_t>(used, 1));
  }
  std::ranges::reverse(out);
  return out;
}

}  // namespace dunlin::replication
