#include "common/query/export/export.h"

#include "common/base/config/nearest.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/time_parser.h"
#include "common/base/time/wall_clock.h"
#include "common/query/aggregate_scan.h"
#include "common/query/export/batch_lines.h"
#include "common/query/export/labelled.h"
#include "common/query/export/series_slice.h"
#include "common/query/export/spreadsheet.h"
#include "common/query/output/export_format.h"
#include "common/query/views.h"
#include "common/query/warnings_json.h"
#include "common/series/metadata.h"

namespace dunlin::query {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(SeriesStage, count, until, tags, retags, step, list)

namespace {

using nlohmann::json;
using Texts = std::vector<std::string>;

constexpr auto kPageTime = std::chrono::seconds(2), kPageTimeMax = std::chrono::seconds(20);
constexpr std::size_t kSeriesPerPageSize = 500;

// Says where an export goes on. A cursor decodes the whole head of its range before it delivers
// anything, so we read each device in windows of time that hold about one page. A SeriesStage
// may come before them.
struct Position {
  std::pair<std::string, std::string> device;  // the name and the id
  UtcMicros time = INT64_MIN;
  std::int64_t width = 0;  // of the next window
  SeriesStage stage;       // while there is one, `time` is that of its next series
  // The first page sets the other members.
  UtcMicros first = 0, last = 0;  // the times of the stream
  bool one_device = false;
  std::size_t logs = 0;        // how many the catalog has
  std::uint32_t names = 0;     // a hash of the columns, and of the devices of those logs
  std::uint32_t labelled = 0;  // a hash of the devices with the selected labels
};
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(Position, device, time, width, stage, first, last,
                                                one_device, logs, names, labelled)

// Returns the tags by name, and then the fields with the oldest first. Fields with several types
// count as doubles. A name that is a tag and a field appears once, as a tag. Adds the fields that
// have booleans to `booleans`.
Result<std::vector<Field>> export_columns(Snapshot& snapshot, const Catalog::Stream& stream,
                                          std::set<std::string>& booleans) {
  std::map<std::pair<std::int64_t, std::string>, const Catalog::Shape*> shapes;
  DUNLIN_ASSIGN(storage::Statement select,
                snapshot.db->prepare("SELECT node, epoch, id, version, definition FROM streams"
                                     " WHERE length(node) = 16"));
  DUNLIN_FOR_EACH_ROW(select) {
    NodeId node;
    std::copy_n(select.blob(0).begin(), node.bytes.size(), node.bytes.begin());
    const auto number = [&](int at) { return static_cast<std::uint64_t>(select.integer(at)); };
    const auto* const shape = snapshot.catalog->definition(node, Epoch{number(1)}, number(2));
    if (shape != nullptr && shape->stream == &stream)
      shapes[{select.integer(3), std::string(as_text(select.blob(4)))}] = shape;
  }
  std::vector<Field> columns;
  std::map<std::string_view, std::size_t> places;
  for (const auto& [order, shape] : shapes) {
    for (std::size_t i = 0; const Field& field : shape->fields) {
      if (!shape->shows(i++)) continue;
      if (places.emplace(field.name, columns.size()).second) columns.push_back(field);
      if (field.type == FieldType::boolean) booleans.insert(field.name);
      FieldType& type = columns[places[field.name]].type;
      if (type != field.type && type != FieldType::tag)
        type = field.type == FieldType::tag ? FieldType::tag : FieldType::float64;
    }
  }
  std::ranges::stable_sort(columns, {}, [](const Field& field) {
    const bool tag = field.type == FieldType::tag;
    return std::pair(!tag, tag ? std::string_view(field.name) : std::string_view());
  });
  return columns;
}

Value rounded(Value value) {
  if (double* const real = std::get_if<double>(&value)) *real = without_noise(*real);
  return value;
}

struct ExportPage {
  Result<void> parse(const json& asked);
  Result<void> open(Snapshot& snapshot);
  Result<void> open_computed(Snapshot& snapshot);
  Result<void> select_by_labels(Reader& reader);
  Result<void> select_by_names();
  Result<void> select_devices(Snapshot& snapshot);
  Result<void> warn_of_unknown_times(Snapshot& snapshot) const;
  Result<void> add_windows(Snapshot& snapshot);
  Result<void> add_series(Snapshot& snapshot, Selector device);
  Result<void> add_newest(Snapshot& snapshot);
  Result<void> add_readings(Snapshot& snapshot, Selector& window);
  Result<void> add_computed(Snapshot& snapshot, const SeriesRequest& window);
  Result<void> add_buckets(Snapshot& snapshot, const SeriesRequest& window);
  Result<void> add_stream(Reader& reader);
  Result<void> add_view(Reader& reader, const View& view);
  Result<void> add_view_rows(Reader& reader, const View& view);
  Result<void> add_view_buckets(Reader& reader, const View& view);
  std::string line_of(const Reading& reading, ReadSet& read_set) const {
    warn_of_changed_names(*format, reading, read_set);
    return format->line(reading);
  }

  std::size_t page_bytes = 0;
  SeriesRequest request;
  Texts wanted_devices, wanted_labels;
  std::string format_name;
  std::optional<TimeZone> zone;
  CsvDialect dialect;
  std::optional<std::int64_t> newest;
  bool original = false, by_time = false, is_first = true, is_last = true;
  Position at;
  Instant deadline;  // of add_windows()

  LabelledDevices labelled;
  ChosenFields fields;
  const ComputedValue* computed = nullptr;
  std::optional<ExportFormat> format;
  std::set<std::pair<std::string, std::string>> devices;
  std::set<const Catalog::Shape*> shapes;  // of these devices
  FragileFields fragile;
  TextBuffer text;
  std::int64_t rows = 0;
};

Result<void> ExportPage::parse(const json& asked) try {
  request.stream = asked.at("stream").get<std::string>();
  request.time_min = std::max(asked.value("from", -kAnyDistance), -kAnyDistance);
  request.time_max = std::clamp(asked.value("to", kAnyDistance), -kAnyDistance, kAnyDistance) - 1;
  for (const auto& [key, values] : asked.value("tags", std::map<std::string, Texts>()))
    request.where.push_back({key, values});
  wanted_devices = asked.value("devices", Texts());
  wanted_labels = asked.value("labels", Texts());
  original = asked.value("original", false);
  by_time = asked.value("by_time", false);
  format_name = asked.value("format", "csv");
  if (format_name != "csv" && format_name != "jsonl" && format_name != "line")
    return {Errc::invalid_argument, "format is csv, wide, jsonl or line"};
  if (asked.contains("columns"))
    return {Errc::invalid_argument, "only the format wide has columns"};
  if (format_name != "csv" && (asked.contains("delimiter") || asked.contains("decimal")))
    return {Errc::invalid_argument, "only CSV has a delimiter and a decimal sign"};
  DUNLIN_ASSIGN(dialect, dialect_in(asked));
  if (asked.contains("last")) newest = asked["last"].get<std::int64_t>();
  is_first = !asked.contains("next");
  if (!is_first) at = parse_json(asked["next"].get<std::string>()).get<Position>();
  Texts options = asked.value("options", Texts());
  const std::string every = asked.value("every", "");
  if (every.empty() ? !options.empty() : newest.has_value())
    return {Errc::invalid_argument, "options need every, and last excludes it"};
  if (const std::string name = asked.value("timezone", ""); !name.empty()) {
    DUNLIN_ASSIGN(zone, TimeZone::from(name));
    options.push_back(name);
  }
  if (every.empty()) return {};
  DUNLIN_TRY(read_arguments(every, options, request));
  request.default_to_auto();
  return {};
} catch (const json::exception& error) {
  return {Errc::invalid_argument, std::string("cannot read the request: ") + error.what()};
}

Result<void> ExportPage::open(Snapshot& snapshot) {
  DUNLIN_ASSIGN(computed, ComputedValues::find(snapshot, request.stream));
  if (computed != nullptr) return open_computed(snapshot);
  const Catalog& catalog = *snapshot.catalog;
  Texts known;
  if (!catalog.streams().contains(request.stream)) {
    for (const auto& [name, stream] : catalog.streams()) known.push_back(name);
    return {Errc::invalid_argument, "`dunlin stream list` lists no stream " + request.stream +
                                        config::did_you_mean(request.stream, known)};
  }
  const Catalog::Stream& stream = catalog.streams().at(request.stream);
  DUNLIN_ASSIGN(const std::vector<Field> columns,
                export_columns(snapshot, stream, fragile.booleans));
  Texts chosen;
  std::string names;
  for (const Field& each : columns) {
    names += each.name + '\n';
    if (each.type == FieldType::float64 || each.type == FieldType::tag)
      fragile.doubles.insert(each.name);
    if (each.type == FieldType::tag) known.push_back(each.name);
    const auto column = std::ranges::find(stream.columns, each.name, &Catalog::Column::name);
    if (request.bucket == 0 && column != stream.columns.end() && column->is_field)
      chosen.push_back(each.name);
  }
  DUNLIN_ASSIGN(fields, choose_fields(catalog, stream.name, chosen));
  for (const auto& [key, values] : request.where) {
    if (std::ranges::count(known, key) == 0 && !(newest && std::ranges::count(values, "") > 0))
      return {Errc::invalid_argument, "the stream " + stream.name + " has no tag " + key +
                                          config::did_you_mean(key, known)};
  }
  if (request.bucket == 0) fields.show_all_as_stored();
  if (request.bucket > 0) DUNLIN_TRY(resolve_tags(request, stream));
  // A new name would move a device in the order, so that it came twice or never.
  std::map<std::int64_t, const Catalog::Log*> by_age;
  for (const Catalog::Log& log : catalog.logs()) by_age[log.id] = &log;
  if (is_first) at.logs = by_age.size();
  for (std::size_t seen = 0; const auto& [id, log] : by_age) {
    if (seen++ < at.logs) names += log->name + log->node;
  }
  const auto hash = static_cast<std::uint32_t>(std::hash<std::string>()(names));
  if (std::exchange(at.names, hash) != hash && !is_first)
    return {Errc::closed, "fields or devices have changed during the export; export it again"};
  DUNLIN_TRY(select_devices(snapshot));
  format.emplace(format_name, columns, zone, dialect);
  if (at.one_device) format->omit_device_of_points();
  if (is_first) text.append(format->header());
  return is_first && newest != 0 ? warn_of_unknown_times(snapshot) : Result<void>();
}

Result<void> ExportPage::open_computed(Snapshot& snapshot) {
  if (newest > 0)
    return {Errc::invalid_argument, "a computed value has no last readings; name a time"};
  DUNLIN_ASSIGN(fields, choose_fields(computed->stream, {}));
  DUNLIN_TRY(resolve_tags(request, computed->stream));
  DUNLIN_TRY(select_by_names());
  if (!zone) zone = request.local;
  request.local = zone;
  if (request.bucket > 0) request.set_zone(zone);
  std::vector<Field> columns;
  const auto saved = snapshot.computed->formulas().find(request.stream);
  std::string names = saved == snapshot.computed->formulas().end() ? "" : saved->second;
  for (const Catalog::Column& each : computed->stream.columns) {
    columns.push_back({each.name, each.is_tag ? FieldType::tag : FieldType::float64, ""});
    names += '\n' + each.name;
  }
  const auto hash = static_cast<std::uint32_t>(std::hash<std::string>()(names));
  if (std::exchange(at.names, hash) != hash && !is_first)
    return {Errc::closed,
            "the formula or its tags have changed during the export; export it again"};
  format.emplace(format_name, columns, zone, dialect);
  if (is_first) text.append(format->header());
  return {};
}

Result<void> ExportPage::select_by_labels(Reader& reader) {
  if (wanted_labels.empty()) return {};
  DUNLIN_TRY(reader.scan(kPageTimeMax, [this](Snapshot& snapshot) -> Result<void> {
    DUNLIN_ASSIGN(labelled, LabelledDevices::of(snapshot, wanted_labels));
    return {};
  }));
  const auto hash = static_cast<std::uint32_t>(std::hash<std::string>()(joined(labelled.nodes())));
  if (std::exchange(at.labelled, hash) == hash || is_first) return {};
  return {Errc::closed, "labels have changed during the export; export it again"};
}

Result<void> ExportPage::select_by_names() {
  for (const std::string& wanted : wanted_devices)
    (NodeId::from_string(wanted).ok() ? request.nodes : request.names).push_back(wanted);
  if (!request.nodes.empty() && !request.names.empty())
    return {Errc::invalid_argument, "select the devices all by name, or all by id"};
  labelled.narrow(request.nodes);
  return {};
}

Result<void> ExportPage::select_devices(Snapshot& snapshot) {
  std::set<NodeId> authors;
  Texts known;
  for (const auto& [index, id] : snapshot.catalog->definitions_of(*fields.stream)) {
    const Catalog::Log& log = snapshot.catalog->logs()[index];
    authors.insert(log.log.node);
    if (!wanted_devices.empty()) {
      known.insert(known.end(), {log.name, log.node});
      for (const series::DeviceName& each : log.names) known.push_back(each.name);
      const auto is_it = [&](const auto& name) {
        return snapshot.catalog->present_name(name) == log.name || name == log.node;
      };
      if (std::ranges::none_of(wanted_devices, is_it)) continue;
      request.nodes.push_back(log.node);
    }
    if (!labelled.has(log.node)) continue;
    devices.emplace(log.name, log.node);
    const Catalog::Shape& shape = *log.definitions->at(id);
    if (!snapshot.catalog->over_quota().contains(log.log.node)) continue;
    if (!shapes.insert(&shape).second || fields.stream->columns.size() < Catalog::kColumnsMax)
      continue;
    for (std::size_t i = 0; const Field& field : shape.fields) {
      if (shape.shows(i++) &&
          std::ranges::count(fields.stream->columns, field.name, &Catalog::Column::name) == 0)
        return {Errc::unsupported, "the stream " + request.stream +
                                       " has more than 1,900 fields; read those of the device " +
                                       log.name + " from the table `samples` with `dunlin sql`"};
    }
  }
  for (const std::string& wanted : wanted_devices) {
    if (std::ranges::count(known, wanted) == 0)
      return {Errc::invalid_argument, "no device " + wanted + " has the stream " + request.stream +
                                          config::did_you_mean(wanted, known)};
  }
  labelled.narrow(request.nodes);
  if (is_first) at.one_device = authors.size() == 1;
  return {};
}

Result<void> ExportPage::warn_of_unknown_times(Snapshot& snapshot) const {
  std::map<std::int64_t, const Catalog::Log*> logs;
  for (const Catalog::Log& log : snapshot.catalog->logs()) {
    if (devices.contains({log.name, log.node})) logs[log.id] = &log;
  }
  DUNLIN_ASSIGN(storage::Statement select,
                snapshot.db->prepare("SELECT DISTINCT s.log, b.boot FROM boot_spans b"
                                     " CROSS JOIN segments s ON s.id = b.segment"));
  std::set<std::pair<const Catalog::Log*, std::uint64_t>> boots;
  DUNLIN_FOR_EACH_ROW(select) {
    boots.emplace(logs[select.integer(0)], select.integer(1));
  }
  if (snapshot.catalog->has_history()) {
    DUNLIN_ASSIGN(const auto chunks, storage::History(*snapshot.db)
                                         .select<storage::ChunkInfo>(
                                             "SELECT i.record FROM history_series s CROSS JOIN "
                                             "history_index i ON series = s.id WHERE mixed"));
    for (const storage::ChunkInfo& chunk : chunks) {
      const Catalog::Log* const log = snapshot.catalog->find(chunk.log);
      if (log != nullptr && chunk.boot) boots.emplace(logs[log->id], *chunk.boot);
    }
  }
  for (const auto& [log, boot] : boots) {
    if (log != nullptr && !log->boots->offset(boot))
      snapshot.read_set.warn(
          Warning::Code::incomplete,
          "The output leaves out readings whose time is unknown. `dunlin sql` finds them with "
          "WHERE time IS NULL. Some stream has such readings from",
          log->name.empty() ? log->node : log->name);
  }
  return {};
}

Result<void> ExportPage::add_windows(Snapshot& snapshot) {
  TimeSpan range = request.range();
  TimeSpan split{at.first, at.last};  // only the first and the last window reach beyond this
  const bool fills = request.fill != SeriesRequest::Fill::none;
  // Values that hold or fill reach to the ends of each window, so the range needs its ends.
  if (fills || (computed != nullptr && request.bucket > 0) ||
      std::ranges::any_of(request.aggregates, &Aggregate::holds)) {
    if (is_open_end(range.first) && is_open_end(range.last))
      range.last = at.last + std::max<std::int64_t>(request.hold - 1, 0);
    if (fills && is_open_end(range.first)) range.first = at.first;
    split = {fills ? range.first : at.first, std::max(at.last, utc_now())};
  } else {
    request.part_of_all_time = request.asks_for_all_time();
  }
  if (request.bucket > 0)
    range = {request.start_of(range.first), request.bucket_at(range.last).last};
  if (range.empty()) return {};
  const bool by_device = !request.group_by && computed == nullptr;
  if (!by_device) devices = {{"", ""}};
  if (by_device) request.nodes.clear();  // each window would copy them
  const bool is_raw = by_device && request.bucket == 0;
  if (is_raw) text.reserve(page_bytes + page_bytes / 8);
  deadline = steady_now() + kPageTime;
  for (auto device = devices.lower_bound(at.device); device != devices.end();) {
    SeriesRequest window = request;
    if (by_device) window.nodes = {device->second};
    if (std::exchange(at.device, *device) != *device) {
      at.time = range.first;
      if (fills) at.width = kAnyDistance;
      DUNLIN_ASSIGN(at.stage, is_raw && !by_time ? plan_series_stage(snapshot, window, fields)
                                                 : SeriesStage());
    }
    is_last = (rows == 0 || text.size() < page_bytes / 2) && steady_now() < deadline;
    if (!is_last) return {};
    if (is_raw && at.stage.count > 0) {
      DUNLIN_TRY(add_series(snapshot, window));
      if (at.time > range.last) ++device;
      continue;
    }
    window.time_min = std::clamp(at.time, range.first, range.last);
    const UtcMicros start = std::max(window.time_min, split.first);
    const std::int64_t rest = std::min(split.last, range.last) - start;
    window.time_max = at.width > rest ? range.last : start + at.width - 1;
    if (request.bucket > 0) window.time_max = request.bucket_at(window.time_max).last;
    const auto [end, known_bytes, known_rows] = std::tuple(window.time_max, text.size(), rows);
    const Result<void> added = request.bucket > 0    ? add_buckets(snapshot, window)
                               : computed != nullptr ? add_computed(snapshot, window)
                                                     : add_readings(snapshot, window);
    if (!added.ok()) {
      const Errc code = added.error().code;
      at.width = std::min(at.width, rest + 1);
      if (at.width <= 1 || (request.bucket > 0 && request.bucket_at(start).last >= end) ||
          (code != Errc::timeout && code != Errc::too_large))
        return added;
      at.width = at.width / 8 + 1;
      text.cut_to(known_bytes);
      rows = known_rows;
      continue;
    }
    if (window.time_max < end) {
      at.width = std::max<std::int64_t>((window.time_max - start) / 4 * 3, 1);
    } else if (text.size() - known_bytes < page_bytes / 3) {
      at.width = std::min(2 * at.width, kAnyDistance);
    }
    at.time = window.time_max + 1;
    if (window.time_max >= range.last) {
      ++device;
    } else if (fills) {
      snapshot.read_set.warn(
          Warning::Code::incomplete,
          "The export is so large that it may leave out empty periods in long gaps. It has all "
          "values of",
          request.stream);
    }
  }
  return {};
}

// Goes on with `at.stage`: with the rest of a series that a page has cut, or else with the next
// series until the page is full.
Result<void> ExportPage::add_series(Snapshot& snapshot, Selector device) {
  if (at.stage.retags != retags_of(*fields.stream))
    return {Errc::closed, "tags were corrected during the export; export it again"};
  // Without slices, each page reads the whole list of series, so more series get larger pages.
  const bool has_slices = at.stage.step > 0;
  const std::size_t bytes_max =
      page_bytes *
      (has_slices ? 1 : std::clamp<std::size_t>(at.stage.count / kSeriesPerPageSize, 1, 4));
  text.reserve(bytes_max + page_bytes / 8);
  const UtcMicros first = device.time_min;
  const bool resumes = at.time > first;
  device.time_min = std::max(at.time, first);
  device.time_max = std::min(at.stage.until, device.time_max);
  SeriesSlice slice;
  if (has_slices && resumes) {
    DUNLIN_ASSIGN(slice.where, conditions_for(at.stage.tags));
  } else if (has_slices) {
    DUNLIN_ASSIGN(slice, next_slice(snapshot, device, fields, at.stage));
  }
  std::ranges::move(slice.where, std::back_inserter(device.where));
  device.label = [resumes, from = at.stage.tags, end = slice.end](const SeriesName& name) {
    const bool wanted =
        resumes ? name.tags == from : name.tags >= from && (!end || name.tags < *end);
    return Result(wanted ? std::optional(std::string(name.tags)) : std::nullopt);
  };
  SeriesCursor cursor(snapshot, device, fields,
                      {.empty_readings = true, .bytes_max = page_bytes / 2});
  BatchLines lines(cursor, fields, *format, snapshot.read_set);
  lines.warn_of_lost_values(fragile);
  for (std::size_t begun = 1;; ++begun) {
    DUNLIN_ASSIGN(const bool found, cursor.next_group());
    if (!found) break;
    // The next slice has somewhat more series than this one has needed.
    if (has_slices && !resumes) at.stage.step = begun + begun / 2 + 8;
    at.stage.tags = cursor.group().front()->tags;
    DUNLIN_ASSIGN(const auto cut, lines.write(text, rows, {.bytes = bytes_max}));
    at.time = cut ? *cut + 1 : first;
    if (cut) return {};
    at.stage.tags += ' ';  // sorts between this series and the next one
    // A cut series costs the next page a further cursor.
    if (resumes || text.size() >= bytes_max / 8 * 7 || steady_now() >= deadline) return {};
  }
  if (resumes) {  // the series has gone meanwhile
    at.stage.tags += ' ';
    at.time = first;
  } else if (slice.end) {
    at.stage.tags = *slice.end;
  } else {
    forget_list(std::exchange(at.stage, {}));
    at.time = device.time_max + 1;
  }
  return {};
}

Result<void> ExportPage::add_newest(Snapshot& snapshot) {
  Selector window = request;
  const UtcMicros last = std::min(at.last, request.time_max);
  for (std::int64_t width = 1'000'000; rows < *newest && !window.range().empty(); width *= 4) {
    if (last - width > at.first) window.time_min = std::max(last - width, request.time_min);
    DUNLIN_TRY(add_readings(snapshot, window));
    window.time_max = std::exchange(window.time_min, request.time_min) - 1;
    width = std::min(width, kTimeLimit);
  }
  return {};
}

// If the page gets full, ends the window early, but never within a microsecond.
Result<void> ExportPage::add_readings(Snapshot& snapshot, Selector& window) {
  using enum SeriesCursor::Order;
  window.label = [](const SeriesName&) { return Result(std::optional(std::string())); };
  SeriesCursor cursor(snapshot, window, fields,
                      {.order = newest ? newest_first : oldest_first,
                       .empty_readings = true,
                       .bytes_max = page_bytes / 2});
  DUNLIN_ASSIGN(const bool found, cursor.next_group());
  if (!found) return {};
  BatchLines lines(cursor, fields, *format, snapshot.read_set);
  if (!newest) lines.warn_of_lost_values(fragile);
  const BatchLines::Limits limits =
      newest ? BatchLines::Limits{8 * page_bytes, *newest} : BatchLines::Limits{page_bytes};
  DUNLIN_ASSIGN(const std::optional<UtcMicros> cut, lines.write(text, rows, limits));
  if (cut && newest && rows < *newest) return {Errc::too_large, "ask for fewer last readings"};
  if (cut) window.time_max = *cut;
  return {};
}

Result<void> ExportPage::add_computed(Snapshot& snapshot, const SeriesRequest& window) {
  DUNLIN_ASSIGN(const auto cursor, computed->open(snapshot, window, ComputedValue::Use::rows));
  std::map<UtcMicros, std::string> lines;
  for (std::size_t bytes = 0; bytes <= 4 * page_bytes || lines.size() == 1;) {
    DUNLIN_ASSIGN(const Batch* const batch, cursor->next());
    if (batch == nullptr) {
      for (const auto& [time, some] : lines) text.append(some);
      return {};
    }
    const Series& series = cursor->series(batch->series);
    Reading reading{{}, request.stream, series.log->node, series.log->name};
    DUNLIN_ASSIGN(reading.tags, tags_from_json(series.tags));
    std::erase_if(reading.tags, [](const auto& tag) { return tag.first == kComputedField; });
    for (std::size_t row = 0; row < batch->size(); ++row, ++rows) {
      reading.time = batch->times[row];
      reading.fields = {{kComputedField, rounded(batch->fields[0][row].value())}};
      const std::string line = line_of(reading, snapshot.read_set);
      lines[batch->times[row]] += line;
      bytes += line.size();
    }
  }
  return {Errc::too_large, "the page is full"};
}

Result<void> ExportPage::add_buckets(Snapshot& snapshot, const SeriesRequest& window) {
  const bool can_shrink = window.start_of(window.time_max) > std::max(window.time_min, at.first);
  AggregateScan scan(snapshot, window, fields);
  // Small pages mean a node with little memory, and a cell takes up to 300 bytes.
  constexpr std::size_t kSmallPageBytes = 1 << 20, kFewCells = 4096;
  if (can_shrink && page_bytes < kSmallPageBytes) scan.limit_cells(kFewCells);
  std::map<UtcMicros, std::string> lines;
  for (std::size_t bytes = 0;;) {
    DUNLIN_ASSIGN(const GroupBuckets* const group, scan.next());
    if (group == nullptr) break;
    Reading reading{
        {}, request.stream, group->log ? group->log->node : "", group->log ? group->log->name : ""};
    DUNLIN_ASSIGN(reading.tags, tags_from_json(group->tags));
    if (!format->has_all_of(reading)) return {Errc::corrupt, "a series has an undeclared tag"};
    for (const auto& [start, cell] : group->buckets) {
      reading.time = {};
      reading.fields.clear();
      for (std::size_t i = 0; i < fields.columns.size(); ++i) {
        if (!group->cells[cell + i].has_row) continue;
        reading.time = start;
        if (Value value = scan.value(0, cell + i); value.index() != 0)
          reading.fields.emplace_back(fields.column(i).name, rounded(std::move(value)));
      }
      if (reading.time.index() == 0) continue;
      const std::string line = line_of(reading, snapshot.read_set);
      lines[start] += line;
      rows += 1;
      bytes += line.size();
      if (can_shrink && bytes > 4 * page_bytes) return {Errc::too_large, "the page is full"};
    }
  }
  for (const auto& [start, some] : lines) text.append(some);
  return {};
}

Result<void> ExportPage::add_stream(Reader& reader) {
  if (is_first) {
    DUNLIN_ASSIGN(const auto span, reader.span_of(request.stream));
    if (span) std::tie(at.first, at.last) = std::pair(span->first, span->last);
    at.width = request.bucket > 0 ? kAnyDistance : kHourMicros;
  }
  for (UtcMicros* const time : {&at.first, &at.last})
    *time = std::clamp(*time, -kTimeLimit, kTimeLimit);
  at.width = std::clamp<std::int64_t>(at.width, 1, kAnyDistance);
  reader.read_set() = {};
  return reader.scan(kPageTimeMax, [this](Snapshot& snapshot) -> Result<void> {
    DUNLIN_TRY(open(snapshot));
    DUNLIN_TRY(newest ? add_newest(snapshot) : add_windows(snapshot));
    // A unit may change between two pages, where no cursor sees it.
    for (const Catalog::Shape* const shape : shapes) {
      for (std::size_t i = 0; i < shape->fields.size() && !is_last; ++i)
        snapshot.note_unit(*shape, i);
    }
    return {};
  });
}

Result<void> ExportPage::add_view(Reader& reader, const View& view) {
  std::vector<Field> columns;
  for (const std::string& tag : view.tags) columns.push_back({tag, FieldType::tag, ""});
  for (const std::string& field : view.fields) columns.push_back({field, FieldType::float64, ""});
  const auto hash = static_cast<std::uint32_t>(std::hash<std::string>()(view.sql));
  if (std::exchange(at.names, hash) != hash && !is_first)
    return {Errc::closed, "the view has changed during the export; export it again"};
  format.emplace(format_name, columns, zone, dialect);
  if (is_first) text.append(format->header());
  if (newest == 0) return {};
  if (newest) return {Errc::invalid_argument, "a view has no last readings; name a time"};
  DUNLIN_TRY(select_by_names());
  reader.read_set() = {};
  return request.bucket > 0 ? add_view_buckets(reader, view) : add_view_rows(reader, view);
}

// SQLite sorts all that a page selects, so each page selects about the time that the last one held.
Result<void> ExportPage::add_view_rows(Reader& reader, const View& view) {
  Selector window = request;
  window.time_min = std::clamp(std::max(at.time, request.time_min), -kAnyDistance, kAnyDistance);
  at.width = std::clamp<std::int64_t>(at.width, 0, kAnyDistance / 8);
  if (at.width > 0) window.time_max = std::min(window.time_max, window.time_min + at.width);
  std::optional<TimeSpan> added;
  bool is_full = false;
  DUNLIN_TRY(read_view(reader, view, window, true, [&](const ViewRow& row) {
    is_full = added && row.time > added->last && text.size() >= page_bytes;
    if (is_full) return false;
    added = TimeSpan{added ? added->first : row.time, row.time};
    Reading reading{row.time, request.stream, row.node, row.device};
    reading.tags = row.tags;
    std::erase_if(reading.tags, [](const auto& tag) { return tag.first == "device"; });
    for (std::size_t i = 0; i < row.fields.size(); ++i) {
      if (row.fields[i].index() != 0)
        reading.fields.emplace_back(view.fields[i], rounded(row.fields[i]));
    }
    text.append(line_of(reading, reader.read_set()));
    rows += 1;
    return true;
  }));
  at.time = (is_full ? added->last : window.time_max) + 1;
  at.width = is_full ? added->last - added->first + 1 : added ? 2 * at.width : 0;
  is_last = at.time > request.time_max;
  return {};
}

Result<void> ExportPage::add_view_buckets(Reader& reader, const View& view) {
  SeriesRequest whole = request;
  whole.time_min = request.start_of(request.time_min);
  whole.time_max = request.bucket_at(request.time_max).last;
  DUNLIN_ASSIGN(const Table table, series_of_view(reader, view, whole));
  const auto text_at = [](const SqlValues& row, std::size_t column) {
    return row[column].index() == 0 ? std::string() : std::get<std::string>(row[column]);
  };
  const auto key = [](const SqlValues& row) {
    using Of = SeriesColumn;
    return std::tie(row[Of::time], row[Of::node], row[Of::name], row[Of::tags]);
  };
  for (auto row = table.rows.begin(); row != table.rows.end(); ++rows) {
    const SqlValues& first = *row;
    Reading reading{first[SeriesColumn::time], request.stream, text_at(first, SeriesColumn::node),
                    text_at(first, SeriesColumn::name)};
    DUNLIN_ASSIGN(reading.tags, tags_from_json(text_at(first, SeriesColumn::tags)));
    std::erase_if(reading.tags, [](const auto& tag) { return tag.first == "device"; });
    for (; row != table.rows.end() && key(*row) == key(first); ++row) {
      if (const Value& value = (*row)[SeriesColumn::values]; value.index() != 0)
        reading.fields.emplace_back(text_at(*row, SeriesColumn::field), rounded(value));
    }
    text.append(line_of(reading, reader.read_set()));
  }
  return {};
}

// Gives a request the zone of its view or computed value unless it names one, and reads the times
// that are texts in the resulting zone.
Result<json> with_zone(Reader& reader, json asked) try {
  if (!asked.contains("stream")) return asked;
  SeriesRequest named;
  (void)read_arguments("1d", asked.value("options", Texts()), named);  // its reader reports errors
  if (asked.value("timezone", "").empty() && !named.local) {
    DUNLIN_ASSIGN(asked["timezone"], own_zone(reader, asked["stream"].get<std::string>()));
  }
  if (const std::string name = asked.value("timezone", ""); !name.empty()) {
    DUNLIN_ASSIGN(named.local, TimeZone::from(name));
  }
  for (const char* const key : {"from", "to"}) {
    if (!asked.contains(key) || !asked[key].is_string()) continue;
    const auto time =
        TimeParser(named.local.value_or(TimeZone())).parse(asked[key].get<std::string>());
    if (!time) return {Errc::invalid_argument, std::string(key) + " is not a time"};
    asked[key] = *time;
  }
  return asked;
} catch (const json::exception& error) {
  return {Errc::invalid_argument, std::string("cannot read the request: ") + error.what()};
}

}  // namespace

Result<std::string> export_page(Reader& reader, const json& asked, std::size_t page_bytes) {
  DUNLIN_ASSIGN(const json request, with_zone(reader, asked));
  ExportPage page;
  page.page_bytes = page_bytes;
  if (request.contains("sql") || (request.contains("format") && request["format"] == "wide")) {
    DUNLIN_ASSIGN(Spreadsheet sheet,
                  (request.contains("sql") ? export_query : export_wide)(reader, request));
    page.text = TextBuffer(std::move(sheet.text));
    page.rows = sheet.rows;
  } else {
    DUNLIN_TRY(page.parse(request));
    DUNLIN_TRY(reader.show_originals(page.original));
    DUNLIN_TRY(page.select_by_labels(reader));
    DUNLIN_ASSIGN(const std::optional<View> view, find_view(reader, page.request.stream));
    DUNLIN_TRY(view ? page.add_view(reader, *view) : page.add_stream(reader));
  }
  constexpr auto kReplace = json::error_handler_t::replace;
  json head{{"rows", page.rows},
            {"coded_warnings", coded_warnings_json(reader.read_set().notes())},
            {"warnings", warning_texts_json(reader.read_set().warnings())}};
  if (!page.is_last) head["next"] = json(page.at).dump(-1, ' ', false, kReplace);
  return std::move(page.text.take().insert(0, head.dump(-1, ' ', false, kReplace) + '\n'));
}

}  // namespace dunlin::query
