#include "common/query/latest_table.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <tuple>

#include "common/log/internal_stream.h"
#include "common/query/aggregate.h"
#include "common/query/constraints.h"
#include "common/query/table_function.h"
#include "common/query/time_scan.h"

namespace dunlin::query {

namespace {

enum LatestColumn : int {
  kLatestTime,
  kLatestNode,
  kLatestName,
  kLatestField,
  kLatestValue,
  kLatestStream,
  kLatestStreamArgument,  // SQLite passes a function's arguments as hidden columns
  kLatestFieldsArgument,
};

struct LatestQuery {
  std::string stream;
  std::vector<std::string> fields;  // the fields to return; empty: all
  std::optional<std::string> node, name;
};

struct LatestLine {
  UtcMicros time = 0;
  const Catalog::Log* log = nullptr;
  std::string_view field;  // the field's name; points into the Catalog
  Value value;
  const Catalog::Stream* stream = nullptr;
};

// Implements latest() by scanning readings from newest to oldest. Drops each device from the scan
// once all its values are found, so only the newest segments are decoded.
class Latest {
 public:
  Latest(SamplesContext& context, LatestQuery query)
      : context_(context), query_(std::move(query)), scan_(*context.db, context.segments_decoded) {}

  Result<std::vector<LatestLine>> lines() {
    DUNLIN_ASSIGN(fields_, choose_fields(*context_.catalog, query_.stream, query_.fields));
    ScanFilter filter;
    filter.wanted.stream = query_.stream;
    filter.wanted.columns.resize(fields_.stream->columns.size());
    for (const std::size_t column : fields_.columns) filter.wanted.columns[column] = true;
    filter.node = query_.node;
    filter.name = query_.name;
    filter.timed = true;
    DUNLIN_TRY(
        scan_.start(*context_.catalog, std::move(filter), TimeScan::Order::newest_first, true));
    list_devices();
    while (true) {
      DUNLIN_ASSIGN(const bool found, scan_.next());
      if (!found) return sorted();
      if (context_.expired()) return {Errc::timeout, "the query took too long"};
      take(scan_.place());
    }
  }

 private:
  // Identifies a reading of a device by log, entry and row.
  using Identity = std::tuple<const Catalog::Log*, Seq, std::uint64_t>;
  struct Device {
    std::vector<const Catalog::Log*> logs;
    // One result row for each requested field. A row's `log` is null until its value is found.
    std::vector<LatestLine> lines;
    std::size_t unknown = 0;  // how many of the device's fields still lack a value
    std::size_t readings = 0;
    UtcMicros time = 0;  // timestamp of the reading that was scanned last
    std::vector<Identity> at_time;
  };

  // Groups the logs by device, and counts how many of the requested fields each device declares.
  void list_devices() {
    std::map<std::string_view, std::vector<bool>> has;
    for (const Catalog::Log& log : context_.catalog->logs()) {
      Device& device = devices_[log.node];
      device.logs.push_back(&log);
      device_of_[&log] = &device;
      device.lines.resize(fields_.columns.size());
      std::vector<bool>& fields = has[log.node];
      fields.resize(fields_.columns.size());
      for (const auto& [id, shape] : *log.definitions) {
        for (std::size_t i = 0; i < fields.size() && shape->stream == fields_.stream; ++i)
          fields[i] = fields[i] || shape->field_at(fields_.columns[i]) >= 0;
      }
      device.unknown = static_cast<std::size_t>(std::ranges::count(fields, true));
    }
    for (const auto& [node, device] : devices_) {
      if (device.unknown == 0) leave_out(device);
    }
  }

  void leave_out(const Device& device) {
    for (const Catalog::Log* log : device.logs) scan_.leave_out(*log);
  }

  // Returns whether this reading was already seen, which can happen when segments overlap.
  static bool is_repeated(Device& device, const ReadingPlace& place, UtcMicros time) {
    if (std::exchange(device.time, time) != time) device.at_time.clear();
    const SegmentRows::Part& part = *place.part;
    const Identity reading{place.log, part.seq, part.row + place.at - part.begin};
    if (std::ranges::find(device.at_time, reading) != device.at_time.end()) return true;
    device.at_time.push_back(reading);
    return false;
  }

  void take(const ReadingPlace& place) {
    Device& device = *device_of_.at(place.log);
    const UtcMicros time = *place.part->time(place.at);
    if (is_repeated(device, place, time)) return;
    const SegmentRows::Columns& columns = *place.part->columns;
    for (std::size_t i = 0; i < fields_.columns.size(); ++i) {
      const int field = columns.shape->field_at(fields_.columns[i]);
      const auto at = static_cast<std::size_t>(field);
      if (device.lines[i].log != nullptr || field < 0 || at >= columns.fields.size()) continue;
      Value value = value_of(columns.fields[at], place.at, columns.shape->fields[at]);
      const auto* real = std::get_if<double>(&value);
      if (std::holds_alternative<std::monostate>(value) || (real != nullptr && std::isnan(*real)))
        continue;
      const std::string_view name = fields_.stream->columns[fields_.columns[i]].name;
      device.lines[i] = {time, place.log, name, std::move(value), fields_.stream};
      device.unknown -= 1;
    }
    device.readings += 1;
    if (device.unknown == 0 || device.readings == kLatestReadings) leave_out(device);
  }

  std::vector<LatestLine> sorted() {
    std::vector<LatestLine> out;
    for (auto& [node, device] : devices_) {
      for (LatestLine& line : device.lines) {
        if (line.log != nullptr) out.push_back(std::move(line));
      }
    }
    std::ranges::stable_sort(out, {}, [](const LatestLine& line) {
      return std::pair(std::string_view(line.log->name), std::string_view(line.log->node));
    });
    return out;
  }

  SamplesContext& context_;
  const LatestQuery query_;
  TimeScan scan_;
  ChosenFields fields_;
  std::map<std::string_view, Device> devices_;  // keyed by node id
  std::map<const Catalog::Log*, Device*> device_of_;
};

// Implements latest('*', fields). Skips the streams that have none of the fields.
Result<std::vector<LatestLine>> latest_of_all(SamplesContext& context, const LatestQuery& query) {
  std::vector<LatestLine> all;
  for (const auto& [name, stream] : context.catalog->streams()) {
    if (is_internal_stream(name)) continue;
    LatestQuery one{name, {}, query.node, query.name};
    for (const std::string& field : query.fields) {
      if (std::ranges::count(stream.columns, field, &Catalog::Column::name) > 0)
        one.fields.push_back(field);
    }
    if (one.fields.empty() && !query.fields.empty()) continue;
    DUNLIN_ASSIGN(const auto lines, Latest(context, std::move(one)).lines());
    all.insert(all.end(), lines.begin(), lines.end());
  }
  return all;
}

struct LatestFunction {
  using Line = LatestLine;
  static constexpr const char* kName = "latest";
  static constexpr const char* kDeclaration =
      "CREATE TABLE x(time INTEGER, node TEXT, name TEXT, field TEXT, value,"
      " stream TEXT, streams HIDDEN, fields HIDDEN)";
  static constexpr CallShape kShape{.usage = "use latest(stream [, fields])",
                                    .first_argument = kLatestStreamArgument,
                                    .arguments_needed = 1,
                                    .node = kLatestNode,
                                    .name = kLatestName};

  static Result<std::vector<Line>> lines(SamplesContext& context, int, const char* plan,
                                         sqlite3_value** values) {
    LatestQuery query;
    for (; *plan != 0; plan += 2, ++values) {
      const int column = plan[0] - 'A';
      if (column == kLatestStreamArgument) {
        query.stream = text_of(*values);
      } else if (column == kLatestFieldsArgument) {
        query.fields = field_names(text_of(*values));
      } else if (!equal_text(column == kLatestNode ? query.node : query.name, *values)) {
        return std::vector<Line>();  // no row can match
      }
    }
    if (query.stream == "*") return latest_of_all(context, query);
    return Latest(context, std::move(query)).lines();
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    switch (column) {
      case kLatestTime:
        return out(line.time);
      case kLatestNode:
        return out(line.log->node);
      case kLatestName:
        return out(line.log->name);
      case kLatestField:
        return out(std::string(line.field));
      case kLatestValue:
        return std::visit(out, line.value);
      case kLatestStream:
        return out(line.stream->name);
      default:  // the function's hidden argument columns read as NULL
        return;
    }
  }
};

}  // namespace

Result<void> register_latest(SamplesContext& context) {
  return register_function<LatestFunction>(context);
}

}  // namespace dunlin::query
