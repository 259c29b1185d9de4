#include "common/series/repeats.h"

#include "common/core/log/repeat_marks.h"
#include "common/series/rollup_codec.h"
#include "common/series/segment_scan.h"

namespace dunlin::query {

Result<std::set<std::string>> note_repeats(Snapshot& context, const ScanFilter& raw) {
  constexpr std::size_t kLastField = 1;
  const Catalog& catalog = *context.catalog;
  std::set<std::string> devices;
  if (!catalog.has_history() || !catalog.streams().contains(kRepeatMarks)) return devices;
  const auto note = [&](const Catalog::Log& log, const Tags& tags, UtcMicros first,
                        const Totals& last) {
    const auto stream = tag_value(tags, "stream");
    if (stream == kAllInDoubt || stream == kCountersInDoubt) devices.insert(log.name);
    if (stream == kAllInDoubt)
      context.read_set.warn(
          "Readings of a restored device may count twice or be missing; see `dunlin status`:",
          log.name);
    const Catalog::Shape* const shape = catalog.find(log.log.node, stream).second;
    if (shape == nullptr || !raw.wanted.includes(*shape) || first > raw.time_max ||
        last.max < static_cast<double>(raw.time_min))
      return;
    devices.insert(log.name);
    context.read_set.warn(
        "Some readings may count twice; see `dunlin status`. A restored device has sent them "
        "again:",
        shape->stream->name + " from " + log.name);
  };
  ScanFilter marks;
  marks.wanted.stream = kRepeatMarks;
  marks.logs = raw.logs;
  SegmentScan scan(context);
  DUNLIN_TRY(scan.start(marks));
  while (true) {
    DUNLIN_ASSIGN(const bool found, scan.next());
    if (!found) break;
    const SegmentRows::Part& part = scan.part();
    const SegmentRows::Columns& columns = *part.columns;
    if (std::min(columns.fields.size(), columns.shape->fields.size()) <= kLastField) continue;
    for (std::size_t row = part.begin; row < part.end; ++row) {
      Totals last;
      last.add(columns.fields[kLastField], columns.shape->fields[kLastField], row, row + 1);
      note(scan.log(), columns.tags(row), part.time(row).value_or(0), last);
    }
  }
  const auto take = [&](const Chunk& chunk, const TaggedHours& each) -> Result<void> {
    DUNLIN_ASSIGN(const RolledHours hours, decode_hours(each.hours));
    for (const auto& [start, hour] : hours)
      note(*chunk.log, each.tags, start, hour.totals(kLastField));
    return {};
  };
  marks.rollups = true;
  ChunkIndex index(context);
  DUNLIN_TRY(index.start(std::move(marks)));
  DUNLIN_TRY(index.for_each_rollup(take));
  return devices;
}

}  // namespace dunlin::query
