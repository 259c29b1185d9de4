#include "common/core/codec/segment_codec.h"

#include <zstd.h>

#include <algorithm>
#include <limits>
#include <string>

#include "common/base/row_parts.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/columns.h"
#include "common/core/codec/compression.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/lineage.h"
#include "common/core/codec/table_ops.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

constexpr std::uint64_t kSegmentItems = 12;

struct Payload {
  PayloadCodec codec;
  std::size_t decoded_size;
  Bytes bytes;
};

Payload encode_payload(std::span<const Entry> entries) {
  EncodedColumns columns = encode_columns(entries);
  const std::size_t size = columns.bytes.size();
  if (size >= kCompressBytesMin) {
    Bytes packed = compress_columns(columns);
    if (packed.size() < size) return {PayloadCodec::columns_zstd, size, std::move(packed)};
  }
  return {PayloadCodec::columns, size, std::move(columns.bytes)};
}

Result<Bytes> inflate_payload(const SegmentHeader& header) {
  if (header.payload_size > kSegmentDecodedBytesMax) {
    return {Errc::too_large, "a payload of " + std::to_string(header.payload_size) + " bytes"};
  }
  // Accept exactly one frame, so that nobody can hide other data in stored and forwarded segments.
  const ByteView packed = header.payload;
  if (ZSTD_getFrameContentSize(packed.data(), packed.size()) != header.payload_size ||
      ZSTD_findFrameCompressedSize(packed.data(), packed.size()) != packed.size()) {
    return {Errc::malformed, "the payload is not one zstd frame of the size that the segment says"};
  }
  Bytes plain(static_cast<std::size_t>(header.payload_size));
  if (!decompress_into(packed, plain)) {
    return {Errc::malformed, "the payload does not decompress to the size that the segment says"};
  }
  return plain;
}

void note_boot(std::uint64_t boot, std::int64_t low, std::int64_t high, SegmentInfo& info) {
  const auto at = std::lower_bound(
      info.boots.begin(), info.boots.end(), boot,
      [](const BootSpan& span, std::uint64_t wanted) { return span.boot < wanted; });
  if (at == info.boots.end() || at->boot != boot) {
    info.boots.insert(at, {boot, low, high});
  } else {
    at->low = std::min(at->low, low);
    at->high = std::max(at->high, high);
  }
}

void summarize(std::span<const Entry> entries, SegmentInfo& info) {
  bool timed = false;
  for (const Entry& entry : entries) {
    if (holds_tables(info.log.track) && snapshot_ended_by(entry))
      info.snapshot = snapshot_ended_by(entry);
    for (const Op& op : entry.ops) {
      const auto* samples = std::get_if<Samples>(&op);
      if (samples == nullptr) continue;
      info.readings += samples->rows.size();
      if (info.streams.empty() || info.streams.back() != samples->stream)
        info.streams.push_back(samples->stream);
      if (samples->rows.empty()) continue;
      std::int64_t low = samples->rows.time(0), high = low;
      for (const std::int64_t time : samples->rows.times()) {
        low = std::min(low, time);
        high = std::max(high, time);
      }
      if (samples->boot) {
        if (info.boots.size() <= kBootSpansMax) note_boot(*samples->boot, low, high, info);
        continue;
      }
      info.time_min = timed ? std::min(info.time_min, low) : low;
      info.time_max = timed ? std::max(info.time_max, high) : high;
      timed = true;
    }
  }
  if (info.boots.size() > kBootSpansMax) {
    info.boots.clear();
    info.time_min = std::numeric_limits<UtcMicros>::min();
    info.time_max = std::numeric_limits<UtcMicros>::max();
  }
  std::sort(info.streams.begin(), info.streams.end());
  info.streams.erase(std::unique(info.streams.begin(), info.streams.end()), info.streams.end());
  info.hlc_last = entries.back().hlc;
}

std::size_t text_bytes_of(const Entry& entry) {
  std::size_t bytes = 0;
  for (const Op& op : entry.ops) {
    const auto* samples = std::get_if<Samples>(&op);
    if (samples == nullptr) continue;
    for (const Cell& cell : RowParts::cells(samples->rows)) bytes += cell.text_size;
  }
  return bytes;
}

// Returns how many entries at the start of a chain go into one segment. Texts are mostly tags,
// which repeat, so a segment takes as many bytes of them again.
std::size_t entries_of_segment(ChainView chain) {
  const std::size_t most = std::min(chain.entries.size(), kSegmentEntriesMax);
  std::size_t bytes = 0, text_bytes = 0, counted = 0;
  for (std::size_t n = 0; n < most; ++n) {
    bytes += chain.links[n].canonical_bytes;
    if (n == 0 || bytes <= kSegmentTargetBytes) continue;
    while (counted <= n) text_bytes += text_bytes_of(chain.entries[counted++]);
    if (bytes > kSegmentTargetBytes + std::min(text_bytes, kSegmentTargetBytes)) return n;
  }
  return most;
}

// Encodes entries as one segment, or as two halves if one would be too large.
Result<void> build(const LogId& log, const Hash& before, Seq needs, ChainView chain, Signer& signer,
                   std::vector<SegmentRecord>& out) {
  const std::size_t n = chain.entries.size();
  DUNLIN_ASSIGN(const Signature signature, signer.sign(head_statement(log, chain.entries.back().seq,
                                                                      chain.links.back().after)));
  Result<SegmentRecord> whole = build_signed_segment(log, before, needs, chain, signature);
  if (whole.ok()) {
    out.push_back(*std::move(whole));
    return {};
  }
  if (whole.error().code != Errc::too_large || n == 1) return whole.error();
  DUNLIN_TRY(build(log, before, needs, chain.first(n / 2), signer, out));
  return build(log, chain.links[n / 2 - 1].after, needs, chain.from(n / 2), signer, out);
}

}  // namespace

Bytes encode_segment(const SegmentHeader& header) {
  Bytes out;
  out.reserve(header.payload.size() + 192);
  CborWriter w(out);
  w.array(kSegmentItems);
  w.uint(kSegmentFormat);
  w.bytes(header.log.node.bytes);
  w.uint(header.log.epoch.value);
  w.uint(header.log.track.value);
  w.uint(header.first);
  w.uint(header.last);
  w.bytes(header.before);
  w.uint(header.needs);
  w.uint(static_cast<std::uint64_t>(header.codec));
  w.uint(header.payload_size);
  w.bytes(header.payload);
  w.bytes(header.signature);
  return out;
}

Result<ChainLink> Chain::add(Entry entry, const Hash& before) {
  Bytes canonical;
  const Hash digest = entry_digest(entry, canonical);
  if (canonical.size() > kEntryBytesMax) {
    return {Errc::too_large, "an entry of " + std::to_string(canonical.size()) + " bytes"};
  }
  entries.push_back(std::move(entry));
  return links.emplace_back(ChainLink{chain_next(before, digest), canonical.size()});
}

Result<SegmentRecord> build_signed_segment(const LogId& log, const Hash& before, Seq needs,
                                           ChainView chain, const Signature& signature) {
  const std::span<const Entry> entries = chain.entries;
  std::size_t canonical_bytes = 0;
  for (const ChainLink& link : chain.links) canonical_bytes += link.canonical_bytes;
  if (entries.size() > kSegmentEntriesMax || canonical_bytes > kSegmentDecodedBytesMax) {
    return {Errc::too_large, std::to_string(entries.size()) + " entries do not fit into a segment"};
  }
  SegmentRecord record;
  SegmentInfo& info = record.info;
  info = {.log = log,
          .first = entries.front().seq,
          .last = entries.back().seq,
          .before = before,
          .after = chain.links.back().after,
          .needs = needs,
          .hlc_last = {},
          .streams = {}};
  summarize(entries, info);

  const Payload payload = encode_payload(entries);
  Bytes bytes = encode_segment({log, info.first, info.last, before, needs, payload.codec,
                                payload.decoded_size, payload.bytes, signature});
  if (bytes.size() > kSegmentBytesMax) {
    return {Errc::too_large, "a segment of " + std::to_string(bytes.size()) + " bytes"};
  }
  record.bytes = std::make_shared<const Bytes>(std::move(bytes));
  if (log.track == kControlTrack) record.control.assign(entries.begin(), entries.end());
  return record;
}

Result<std::vector<SegmentRecord>> build_segments(const LogId& log, const Hash& before, Seq needs,
                                                  ChainView chain, Signer& signer) {
  std::vector<SegmentRecord> out;
  Hash hash = before;
  while (!chain.entries.empty()) {
    const std::size_t n = entries_of_segment(chain);
    DUNLIN_TRY(build(log, hash, needs, chain.first(n), signer, out));
    hash = chain.links[n - 1].after;
    chain = chain.from(n);
  }
  return out;
}

Result<SegmentHeader> parse_segment(ByteView bytes) {
  if (bytes.size() > kSegmentBytesMax) {
    return {Errc::too_large, "a segment of " + std::to_string(bytes.size()) + " bytes"};
  }
  CborReader r(bytes);
  SegmentHeader h;
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items == 0) return r.error(Errc::malformed, "the segment is empty");
  DUNLIN_ASSIGN(const std::uint64_t format, r.uint());
  if (format != kSegmentFormat) {
    return {Errc::unsupported, "unknown segment format " + std::to_string(format)};
  }
  if (items != kSegmentItems) return r.error(Errc::malformed, "a segment has 12 items");
  DUNLIN_TRY(r.bytes_into(h.log.node.bytes));
  DUNLIN_ASSIGN(h.log.epoch.value, r.uint());
  DUNLIN_ASSIGN(h.log.track.value, r.uint());
  DUNLIN_ASSIGN(h.first, r.uint());
  DUNLIN_ASSIGN(h.last, r.uint());
  DUNLIN_TRY(r.bytes_into(h.before));
  DUNLIN_ASSIGN(h.needs, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t codec, r.uint());
  DUNLIN_ASSIGN(h.payload_size, r.uint());
  DUNLIN_ASSIGN(h.payload, r.bytes());
  DUNLIN_TRY(r.bytes_into(h.signature));
  DUNLIN_TRY(r.finish());

  if (codec != static_cast<std::uint64_t>(PayloadCodec::columns) &&
      codec != static_cast<std::uint64_t>(PayloadCodec::columns_zstd)) {
    return {Errc::unsupported, "unknown payload codec " + std::to_string(codec)};
  }
  h.codec = static_cast<PayloadCodec>(codec);
  if (h.first == 0 || h.last < h.first || h.last > kSeqMax || h.needs > kSeqMax) {
    return {Errc::malformed, "sequence numbers out of order"};
  }
  if (h.last - h.first >= kSegmentEntriesMax) {
    return {Errc::too_large, "a segment of " + std::to_string(h.last - h.first + 1) + " entries"};
  }
  if (h.log.track == kControlTrack && h.needs != 0)
    return {Errc::malformed, "a segment of track 0 depends on track 0"};
  if (h.first == 1 && h.before != chain_start(h.log)) {
    return {Errc::bad_hash,
            "the chain of " + h.log.to_string() + " does not start with the hash of its log"};
  }
  return h;
}

Result<Bytes> payload_of(const SegmentHeader& header) {
  if (header.codec == PayloadCodec::columns_zstd) return inflate_payload(header);
  if (header.payload_size != header.payload.size()) {
    return {Errc::malformed, "the payload does not have the size that the segment says"};
  }
  return Bytes(header.payload.begin(), header.payload.end());
}

Result<std::vector<Entry>> decode_entries(const SegmentHeader& header) {
  DUNLIN_ASSIGN(const Bytes payload, payload_of(header));
  return decode_columns(payload, header.first, header.last);
}

Result<DecodedSegment> decode_segment(const SegmentHeader& header) {
  DecodedSegment decoded;
  DUNLIN_ASSIGN(decoded.entries, decode_entries(header));

  SegmentInfo& info = decoded.info;
  info = {.log = header.log,
          .first = header.first,
          .last = header.last,
          .before = header.before,
          .after = header.before,
          .needs = header.needs,
          .hlc_last = {},
          .streams = {}};
  Bytes scratch;
  for (const Entry& entry : decoded.entries) {
    info.after = chain_next(info.after, entry_digest(entry, scratch));
    decoded.canonical_bytes += scratch.size();
    // Table operations are not counted as unknown, because common/tables decodes them.
    if (!holds_tables(header.log.track))
      decoded.unknown_operations +=
          count_unknown(entry) - (entry.ops.size() == 1 && lineage_in(entry.ops[0]) ? 1U : 0U);
    if (scratch.size() > kEntryBytesMax || decoded.canonical_bytes > kSegmentDecodedBytesMax) {
      return {Errc::too_large,
              "entry " + std::to_string(entry.seq) + " of " + header.log.to_string()};
    }
  }
  summarize(decoded.entries, info);
  return decoded;
}

Result<EntryHashes> entry_hashes(const SegmentHeader& header) {
  DUNLIN_ASSIGN(const std::vector<Entry> entries, decode_entries(header));
  EntryHashes out{header.first - 1, {header.before}};
  out.hashes.reserve(1 + entries.size());
  Bytes scratch;
  for (const Entry& entry : entries)
    out.hashes.push_back(chain_next(out.hashes.back(), entry_digest(entry, scratch)));
  return out;
}

}  // namespace dunlin
