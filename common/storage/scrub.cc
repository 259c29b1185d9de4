#include <tuple>

#include "common/core/codec/segment_codec.h"
#include "common/storage/log_store.h"

namespace dunlin::storage {

namespace {

// Checks about `bytes_max` bytes of the rows after the id `after`, and moves `after` on. The first
// column of `columns` is the table's blob. Returns whether all rows were sound.
Result<bool> scrub_rows(Connection& db, const std::string& table, const std::string& columns,
                        std::int64_t& after, std::uint64_t bytes_max,
                        bool (*is_sound)(const Statement&)) {
  constexpr std::uint64_t kRowBytes = 100;
  DUNLIN_ASSIGN(
      Statement row,
      db.prepare("SELECT id, " + columns + " FROM " + table + " WHERE id > ?1 ORDER BY id", after));
  for (std::uint64_t bytes = 0; bytes < bytes_max; bytes += kRowBytes + row.blob(1).size()) {
    DUNLIN_ASSIGN(const bool more, row.step());
    after = more ? row.integer(0) : 0;
    if (!more) break;
    if (!is_sound(row)) return false;
  }
  return true;
}

bool is_sound_part(const Statement& row) {
  return checked(row.blob(1)).ok();
}

bool is_sound_chunk(const Statement& row) {
  const auto at = [&row](int column) { return row.integer(column); };
  return (row.blob(1).empty() || short_checked(row.blob(1)).ok()) &&
         at(2) == checksum_of({at(3), at(4), at(5), at(6), at(7), at(8), at(9), at(10), at(11)});
}

bool is_sound_series(const Statement& row) {
  const std::int64_t key = series_key(row.integer(5), row.text(6), row.text(7));
  return (row.blob(1).empty() || short_checked(row.blob(1)).ok()) &&
         row.integer(2) == checksum_of({row.integer(0), row.integer(3), row.integer(4), key});
}

}  // namespace

Result<void> LogStore::scrub_blocks(std::uint64_t bytes_max) {
  for (const auto& [table, columns, after, is_sound] :
       {std::tuple("log_parts", "body", &scrubbed_part_, &is_sound_part),
        std::tuple("log_chunks",
                   "hours, checksum, block, series, definition, time_min, time_max, last, readings,"
                   " start, size",
                   &scrubbed_chunk_, &is_sound_chunk),
        std::tuple("series_index", "newest, checksum, last, time_max, log, stream, tags",
                   &scrubbed_series_, &is_sound_series)}) {
    DUNLIN_ASSIGN(const bool sound, scrub_rows(db_, table, columns, *after, bytes_max, is_sound));
    if (!sound) {
      return {Errc::corrupt,
              options_.path + ": row " + std::to_string(*after) + " of " + table + " is damaged"};
    }
  }
  return {};
}

Result<void> LogStore::scrub(std::uint64_t bytes_max) {
  if (has_blocks_) DUNLIN_TRY(scrub_blocks(bytes_max));
  DUNLIN_ASSIGN(Statement select,
                db_.prepare("SELECT id, log, first, last, body, streams FROM segments"
                            " WHERE id > ?1 ORDER BY id"));
  DUNLIN_ASSIGN(Statement select_next,
                db_.prepare("SELECT body, streams FROM segments WHERE log = ?1 AND first = ?2"));
  // Returns the expected chain hash of entry `last`, from the log's state or the next segment's
  // header; nullopt if neither has it.
  const auto hash_after = [&](const LogState& state, std::int64_t row,
                              Seq last) -> Result<std::optional<Hash>> {
    if (const Hash* head = state.hash_after(last)) return std::optional(*head);
    if (!state.held().contains(Interval{last, last + 1})) return std::optional<Hash>();
    DUNLIN_ASSIGN(const bool found, select_next.with(row, last + 1).step());
    if (!found) return std::optional<Hash>();
    const Result<SegmentHeader> next = header_in(select_next, 0);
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
    if (select.blob(5).empty() && checked(body).ok()) continue;  // a sound skeleton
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
