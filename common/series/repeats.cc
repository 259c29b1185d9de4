#include "common/series/repeats.h"

#include "common/core/log/internal_stream.h"
#include "common/core/log/repeat_marks.h"
#include "common/series/datum.h"
#include "common/series/rollup_codec.h"
#include "common/series/segment_scan.h"

namespace dunlin::query {

namespace {

std::map<std::string, SqlValue> named_values(const SegmentRows::Columns& columns, std::size_t row) {
  const std::vector<Field>& fields = columns.shape->fields;
  std::map<std::string, SqlValue> values;
  for (const auto& [key, value] : columns.tags(row)) values[key] = value;
  for (std::size_t i = 0; i < std::min(fields.size(), columns.fields.size()); ++i) {
    if (fields[i].type == FieldType::tag) continue;
    const Datum value = meaning_of(columns.fields[i], row, fields[i], false);
    if (!value.is_null())
      values[fields[i].name] = value.as_number() ? SqlValue(*value.as_number()) : value.value();
  }
  return values;
}

Result<std::string> find_copy_in(Snapshot& context, const Catalog::Log& log,
                                 const std::string& stream) {
  ScanFilter filter;
  filter.wanted.stream = stream;
  filter.timed = true;
  filter.logs = [&log](const Catalog::Log& each) { return each.log == log.log; };
  SegmentScan own(context), others(context);
  DUNLIN_TRY(own.start(filter));
  DUNLIN_ASSIGN(const bool any, own.next());
  if (!any || own.part().begin == own.part().end) return std::string();
  const std::optional<UtcMicros> time = own.part().time(own.part().begin);
  if (!time) return std::string();
  const auto values = named_values(*own.part().columns, own.part().begin);
  filter.time_min = filter.time_max = *time;
  filter.logs = [&log](const Catalog::Log& each) {
    return each.node == log.node && each.epoch != log.epoch;
  };
  DUNLIN_TRY(others.start(filter));
  while (true) {
    DUNLIN_ASSIGN(const bool found, others.next());
    if (!found) return std::string();
    const SegmentRows::Part& part = others.part();
    for (std::size_t row = part.begin; row < part.end; ++row) {
      if (part.time(row) == time && named_values(*part.columns, row) == values)
        return log.name + " has the same readings of " + stream + " in the epochs " +
               std::min(log.epoch, others.log().epoch) + " and " +
               std::max(log.epoch, others.log().epoch) + ", so they count twice.";
    }
  }
}

}  // namespace

Result<std::string> find_copies(Snapshot& context, const Catalog::Log& log) {
  std::set<std::string> streams;
  for (const auto& [id, shape] : *log.definitions) {
    // Points replace their copies.
    if (shape->database_tag < 0 && !is_internal_stream(shape->stream->name))
      streams.insert(shape->stream->name);
  }
  for (const std::string& stream : streams) {
    if (context.expired()) break;
    DUNLIN_ASSIGN(std::string found, find_copy_in(context, log, stream));
    if (!found.empty()) return found;
  }
  return std::string();
}

Result<std::set<std::string>> note_repeats(Snapshot& context, const ScanFilter& raw) {
  constexpr std::size_t kLastField = 1;
  const Catalog& catalog = *context.catalog;
  std::set<std::string> devices;
  if (!catalog.has_history() || !catalog.streams().contains(kRepeatMarks)) return devices;
  const auto note = [&](const Catalog::Log& log, const Tags& tags, UtcMicros first,
                        const Totals& last) {
    const auto stream = tag_value(tags, "stream");
    if (stream == kAllInDoubt || stream == kCountersInDoubt) devices.insert(log.name);
    // Later readings are not in doubt, but inputs accept times up to a day ahead.
    constexpr double kDayMicros = 86'400e6;
    if (stream == kAllInDoubt && last.max + kDayMicros >= static_cast<double>(raw.time_min))
      context.read_set.warn(
          "After a restore or a power cut, readings may count twice or be missing; see `dunlin "
          "status`:",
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
