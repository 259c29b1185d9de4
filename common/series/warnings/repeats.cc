#include "common/series/warnings/repeats.h"

#include "common/core/codec/cbor.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/core/log/repeat_marks.h"
#include "common/series/cursor.h"
#include "common/series/datum.h"
#include "common/series/rollups/rollup_codec.h"
#include "common/series/scan/segment_scan.h"
#include "dunlin/role.h"

namespace dunlin::series {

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

// Returns the selected gateways that have a stream, or nothing unless there are several. A gateway
// stores the presence of all nodes but itself (docs/reference/wire_format.md).
Result<std::vector<std::string>> gateways_with(Snapshot& context, const Selector& selector,
                                               const Catalog::Stream& stream) {
  std::vector<const Catalog::Log*> authors;
  if (stream.logs.size() == 1 && stream.logs[0].second - stream.logs[0].first == 1)
    return std::vector<std::string>();
  const SeriesSet selected(context, selector, {&stream, {}, stream.table == nullptr}, {});
  ChunkIndex index(context);
  DUNLIN_TRY(index.start(selected.filter(selector.range())));
  for (const ChunkIndex::Log& each : index.logs()) {
    if (authors.empty() || authors.back()->node != each.log->node) authors.push_back(each.log);
  }
  std::vector<std::string> nodes;
  if (authors.size() < 2) return nodes;
  bool has_peer = false;
  for (const Catalog::Log* const log : authors) {
    DUNLIN_ASSIGN(storage::Statement select,
                  context.db->cached("SELECT state FROM log_presence WHERE node = ?1"));
    DUNLIN_ASSIGN(const bool known, select.with(log->log.node.bytes).step());
    if (known) {
      CborReader presence(select.blob(0));
      if (!presence.array().ok() || !presence.text().ok()) continue;
      const Result<std::uint64_t> role = presence.uint();
      if (!role.ok() || static_cast<Role>(*role) != Role::gateway) continue;
      has_peer = true;
    }
    nodes.push_back(log->node);
  }
  if (!has_peer || nodes.size() < 2) nodes.clear();
  return nodes;
}

// Returns the labels under which several series have values, with the times in which they overlap.
Result<std::map<std::string, TimeSpan>> find_twins(Snapshot& context, const Selector& selector,
                                                   const ChosenFields& fields) {
  const TimeSpan range = selector.range();
  std::map<std::uint32_t, TimeSpan> spans;
  const auto take = [&](const Batch& batch) -> Result<void> {
    for (std::size_t row = 0; row < batch.size(); ++row) {
      if (std::ranges::any_of(batch.fields, [row](const auto& each) { return each.has(row); }))
        spans[batch.series_at(row)].extend({batch.times[row], batch.times[row]});
    }
    for (const Rollup& each : batch.rollups) {
      spans[batch.series].extend(
          range.intersection({each.time(), std::max(each.time(), each.times.last)}));
    }
    return {};
  };
  const auto is_uncut = [range](const Rollup& each) {
    return range.contains(each.times) || !range.overlaps(each.times);
  };
  SeriesCursor cursor(
      context, selector, fields,
      {.order = SeriesCursor::Order::any, .early = take, .accepts = is_uncut, .expired = true});
  DUNLIN_TRY(cursor.read_all());
  std::map<std::string, TimeSpan> seen, twins;
  for (const auto& [id, span] : spans) {
    const std::string& label = cursor.series(id).label;
    TimeSpan& others = seen[label];
    if (!others.empty()) twins[label].extend(others.intersection(span));
    others.extend(span);
  }
  return twins;
}

// Returns whether twins have values of the same time, or may have: that is so where only rollups
// remain, and if there are too many points to compare.
Result<bool> share_a_point(Snapshot& context, Selector selector, const ChosenFields& fields,
                           const std::map<std::string, TimeSpan>& twins) {
  constexpr std::size_t kComparedMax = 2'000'000;
  TimeSpan times;
  for (const auto& [label, overlap] : twins) times.extend(overlap);
  if (times.empty()) return false;
  if (std::exchange(selector.time_min, times.first) != times.first) selector.nanos_min = 0;
  if (std::exchange(selector.time_max, times.last) != times.last) selector.nanos_max = 999;
  SeriesCursor cursor(context, std::move(selector), fields, {.expired = true});
  for (std::size_t compared = 0;;) {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more) return false;
    const auto twin = twins.find(cursor.group().front()->label);
    while (twin != twins.end() && !twin->second.empty()) {
      DUNLIN_ASSIGN(const Batch* const batch, cursor.next());
      if (batch == nullptr) break;
      if ((compared += batch->size()) > kComparedMax) return true;
      for (const Rollup& each : batch->rollups) {
        if (twin->second.overlaps(whole_hours(each.times))) return true;
      }
      for (std::size_t row = 1; row < batch->size(); ++row) {
        const Provenance &a = batch->from[row - 1], &b = batch->from[row];
        if (batch->times[row - 1] == batch->times[row] && a.nanos == b.nanos &&
            a.series != b.series)
          return true;
      }
    }
  }
}

constexpr char kTwinsWarning[] =
    "Points with the same tags came through several gateways. They form separate series, so some "
    "may count twice. Group by device, or send to one gateway, for";

// Returns a selector whose groups are the series that differ only in their gateway. It has no
// `nodes` if there can be no such series. It refers to `selector`.
Result<Selector> twins_selector(Snapshot& context, const Selector& selector,
                                const Catalog::Stream& stream) {
  if (!context.catalog->has_history() ||
      std::ranges::count(stream.columns, kDatabaseTag, &Catalog::Column::name) == 0)
    return Selector();
  DUNLIN_ASSIGN(std::vector<std::string> gateways, gateways_with(context, selector, stream));
  if (gateways.empty()) return Selector();
  Selector by_tags = selector;
  by_tags.nodes = std::move(gateways);
  by_tags.label = [&selector](const SeriesName& series) -> Result<std::optional<std::string>> {
    DUNLIN_ASSIGN(const Tags tags, tags_from_json(series.tags));
    if (tag_value(tags, kDatabaseTag).empty()) return {std::nullopt};
    if (!selector.label) return std::optional(std::string(series.tags));
    DUNLIN_ASSIGN(std::optional<std::string> label, selector.label(series));
    if (label) *label += series.tags;
    return label;
  };
  return by_tags;
}

}  // namespace

Result<void> note_latest_twins(Snapshot& context, const Selector& selector,
                               const ChosenFields& fields) {
  if (selector.label || !context.hides_devices()) return {};
  DUNLIN_ASSIGN(const Selector by_tags, twins_selector(context, selector, *fields.stream));
  if (by_tags.nodes.empty()) return {};
  Snapshot aside = context;
  SeriesCursor cursor(aside, by_tags, fields, {.order = SeriesCursor::Order::latest});
  const auto has_value = [&cursor](const Series* series) {
    return std::ranges::any_of(cursor.latest(*series), &Point::exists);
  };
  do {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more) return {};
  } while (std::ranges::count_if(cursor.group(), has_value) < 2);
  context.read_set.warn(Warning::Code::doubled, kTwinsWarning, fields.stream->declared);
  return {};
}

Result<void> note_twins(Snapshot& context, const Selector& selector, const ChosenFields& fields,
                        bool per_series) {
  if (!selector.label && !context.hides_devices()) return {};
  DUNLIN_ASSIGN(const Selector by_tags, twins_selector(context, selector, *fields.stream));
  if (by_tags.nodes.empty()) return {};
  Snapshot aside = context;  // its warnings are not those of the answer
  aside.archives = nullptr;
  DUNLIN_ASSIGN(const auto twins, find_twins(aside, by_tags, fields));
  if (twins.empty()) return {};
  if (!per_series) {
    DUNLIN_ASSIGN(const bool shared, share_a_point(aside, by_tags, fields, twins));
    if (!shared) return {};
  }
  context.read_set.warn(Warning::Code::doubled, kTwinsWarning, fields.stream->declared);
  return {};
}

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
    // Later readings are not in doubt, but a sensor's clock may be up to a day ahead. Warning of
    // all times that a forecast can have would cast doubt on the next months.
    if (stream == kAllInDoubt && last.max + double{kDayMicros} >= static_cast<double>(raw.time_min))
      context.read_set.warn(
          Warning::Code::doubled,
          "After a restore or a power cut, readings may count twice or be missing on", log.name,
          {"status", "See `dunlin status`."});
    const Catalog::Shape* const shape = catalog.find(log.log.node, stream).second;
    if (shape == nullptr || !raw.wanted.includes(*shape) || first > raw.time_max ||
        last.max < static_cast<double>(raw.time_min))
      return;
    devices.insert(log.name);
    context.read_set.warn(Warning::Code::doubled,
                          "Some readings may count twice. A restored device has sent them again:",
                          shape->stream->name + " from " + log.name,
                          {"status", "See `dunlin status`."});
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

}  // namespace dunlin::series
