#include "common/core/codec/segment_codec.h"
#include "common/storage/logs/log_store.h"

namespace dunlin::storage {

Result<void> LogStore::scrub(std::uint64_t bytes_max) {
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT id, log, first, last, body FROM segments"
                                              " WHERE id > ?1 ORDER BY id"));
  DUNLIN_ASSIGN(Statement select_next,
                db_.prepare("SELECT body FROM segments WHERE log = ?1 AND first = ?2"));
  // Returns the expected chain hash of entry `last`, from the log's state or the next segment's
  // header; nullopt if neither has it.
  const auto hash_after = [&](const LogState& state, std::int64_t row,
                              Seq last) -> Result<std::optional<Hash>> {
    if (const Hash* head = state.hash_after(last)) return std::optional(*head);
    if (!state.held().contains(Interval{last, last + 1})) return std::optional<Hash>();
    DUNLIN_ASSIGN(const bool found, select_next.with(row, last + 1).step());
    if (!found) return std::optional<Hash>();
    const Result<SegmentHeader> next = parse_segment(select_next.blob(0));
    const std::optional<Hash> before = next.ok() ? std::optional(next->before) : std::nullopt;
    select_next.reset();
    return before;
  };
  select.with(scrubbed_);
  for (std::uint64_t bytes = 0; bytes < bytes_max;) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) {
      scrubbed_ = 0;
      return {};
    }
    scrubbed_ = select.integer(0);
    const Interval interval{static_cast<Seq>(select.integer(2)),
                            static_cast<Seq>(select.integer(3))};
    const ByteView body = select.blob(4);
    bytes += body.size();
    const Result<SegmentHeader> header = parse_segment(body);
    const Result<DecodedSegment> decoded =
        header.ok() ? decode_segment(*header) : Result<DecodedSegment>(header.error());
    if (!decoded.ok() && decoded.error().code == Errc::unsupported)
      continue;  // skip a segment that a newer version wrote
    const auto row = decoded.ok() ? rows_.find(decoded->info.log) : rows_.end();
    bool sound = row != rows_.end() && row->second.id == select.integer(1) &&
                 Interval{decoded->info.first, decoded->info.last} == interval;
    if (sound) {
      DUNLIN_ASSIGN(const std::optional<Hash> known,
                    hash_after(row->second.state, row->second.id, interval.last));
      sound = !known || *known == decoded->info.after;
    }
    if (!sound) {
      return {Errc::corrupt, options_.path + ": segment " + std::to_string(interval.first) + ".." +
                                 std::to_string(interval.last) + " of log " +
                                 std::to_string(select.integer(1)) + " is damaged"};
    }
  }
  return {};
}

}  // namespace dunlin::storage
