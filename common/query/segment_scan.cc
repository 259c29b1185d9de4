#include "common/query/segment_scan.h"

#include <algorithm>

#include "common/codec/cbor.h"
#include "common/log/limits.h"

namespace dunlin::query {

StreamIds ids_of(const Catalog::Log& log, const WantedFields& wanted) {
  StreamIds ids;
  for (const auto& [id, shape] : *log.definitions) {
    if (wanted.includes(*shape)) ids.push_back(id);
  }
  return ids;
}

Result<bool> has_stream(ByteView streams, const StreamIds& ids, const LogId& log) {
  CborReader reader(streams);
  const Result<std::uint64_t> count = reader.array();
  for (std::uint64_t i = 0; count.ok() && i < *count; ++i) {
    const Result<std::uint64_t> id = reader.uint();
    if (!id.ok()) break;
    if (std::ranges::binary_search(ids, *id)) return true;
  }
  if (count.ok() && reader.at_end()) return false;
  return Error{Errc::corrupt,
               "cannot read the list of streams of a segment of log " + log.to_string()};
}

void SegmentScan::start(const Catalog& catalog, ScanFilter filter) {
  if (segments_.prepared()) segments_.reset();
  catalog_ = &catalog;
  // Invalidate the cached segment if the new scan needs different fields.
  if (filter.wanted != filter_.wanted) segment_id_ = -1;
  filter_ = std::move(filter);
  next_log_ = 0;
  log_ = nullptr;
  next_part_ = rows_.parts().size();
}

Result<void> SegmentScan::prepare() {
  // This query selects a log's segments that overlap both a range of entries and a range of time.
  // For readings timed since boot, it takes the UTC range from the view `anchored_spans`.
  DUNLIN_ASSIGN(segments_, db_->prepare(R"sql(
SELECT id, first, last, streams FROM segments s
WHERE log = ?1 AND first BETWEEN ?2 AND ?3 AND last >= ?4
  AND (NOT ?5 OR (time_min <= time_max AND time_max >= ?6 AND time_min <= ?7) OR EXISTS
    (SELECT 1 FROM anchored_spans a WHERE a.segment = s.id AND a.time_max >= ?6 AND a.time_min <= ?7))
  AND (NOT ?8 OR EXISTS (SELECT 1 FROM boot_spans b WHERE b.segment = s.id))
ORDER BY log, first, last)sql"));
  DUNLIN_ASSIGN(body_, db_->prepare("SELECT body FROM segments WHERE id = ?1"));
  return {};
}

Result<bool> SegmentScan::next() {
  while (!next_part()) {
    if (log_ == nullptr) {
      DUNLIN_ASSIGN(const bool more, next_log());
      if (!more) return false;
    }
    DUNLIN_ASSIGN(const bool found, next_segment());
    if (!found) log_ = nullptr;
  }
  return true;
}

bool SegmentScan::matches(const SegmentRows::Part& part) const {
  const auto seq = static_cast<std::int64_t>(part.seq);
  return part.seq >= take_from_ && part.seq <= log_->last && seq >= filter_.seq_min &&
         seq <= filter_.seq_max && (taken_ == nullptr || !taken_->contains(part.seq)) &&
         !(part.started ? filter_.untimed : filter_.timed);
}

bool SegmentScan::next_part() {
  while (log_ != nullptr && next_part_ < rows_.parts().size()) {
    if (matches(rows_.parts()[next_part_++])) return true;
  }
  return false;
}

std::size_t SegmentScan::take_adjacent() {
  const SegmentRows::Part& first = part();
  std::size_t end = first.end;
  for (; next_part_ < rows_.parts().size(); ++next_part_) {
    const SegmentRows::Part& next = rows_.parts()[next_part_];
    if (next.columns != first.columns || next.begin != end || next.started != first.started ||
        !matches(next))
      break;
    end = next.end;
  }
  return end;
}

Result<bool> SegmentScan::next_log() {
  while (next_log_ < catalog_->logs().size()) {
    const Catalog::Log& log = catalog_->logs()[next_log_++];
    if (filter_.node && *filter_.node != log.node) continue;
    if (filter_.name && *filter_.name != log.name) continue;
    if (filter_.epoch && *filter_.epoch != log.epoch) continue;
    if (filter_.wanted.stream) {
      wanted_ids_ = ids_of(log, filter_.wanted);
      if (wanted_ids_.empty()) continue;
    }
    log_ = &log;
    seen_ = 0;
    taken_ = nullptr;
    if (filter_.taken != nullptr) {
      const auto taken = filter_.taken->find(log.id);
      if (taken != filter_.taken->end()) taken_ = taken->second;
    }
    const std::int64_t seq_min =
        taken_ == nullptr
            ? filter_.seq_min
            : std::max(filter_.seq_min, static_cast<std::int64_t>(taken_->first_absent(1)));
    const auto longest = static_cast<std::int64_t>(kSegmentEntriesMax);
    const std::int64_t from = std::max<std::int64_t>(seq_min, longest) - longest;
    if (!body_.prepared()) DUNLIN_TRY(prepare());
    segments_.with(log.id, from, filter_.seq_max, seq_min, filter_.timed, filter_.time_min,
                   filter_.time_max, filter_.untimed);
    return true;
  }
  return false;
}

Result<bool> SegmentScan::next_segment() {
  DUNLIN_FOR_EACH_ROW(segments_) {
    const auto first = static_cast<Seq>(segments_.integer(1));
    const auto last = static_cast<Seq>(segments_.integer(2));
    if (last <= seen_ || first > log_->last ||
        (taken_ != nullptr && taken_->contains({first, last})))
      continue;
    if (filter_.wanted.stream) {
      DUNLIN_ASSIGN(const bool wanted, has_stream(segments_.blob(3), wanted_ids_, log_->log));
      if (!wanted) continue;
    }
    DUNLIN_TRY(load(segments_.integer(0), first, last));
    take_from_ = std::max(first, seen_ + 1);
    seen_ = last;
    next_part_ = 0;
    return true;
  }
  return false;
}

// Decodes a segment unless it is already cached. Joins request the same segment repeatedly.
Result<void> SegmentScan::load(std::int64_t segment, Seq first, Seq last) {
  if (segment == segment_id_) return {};
  segment_id_ = -1;
  DUNLIN_TRY(read_segment(body_, segment, *log_, first, last, filter_.wanted, rows_));
  *decoded_ += 1;
  segment_id_ = segment;
  return {};
}

}  // namespace dunlin::query
