#include "common/rules/stored_samples.h"

#include <cmath>
#include <deque>

#include "common/core/log/import_marks.h"
#include "common/core/log/points.h"
#include "common/query/aggregate_scan.h"
#include "common/rules/alert_state.h"
#include "common/rules/detector.h"

namespace dunlin::rules {

namespace {

constexpr std::size_t kCursorBytesMax = 512 << 10;

// The fields of one stream that a condition tests.
struct TestedFields {
  series::ChosenFields chosen;
  std::vector<std::size_t> subjects = {};  // for each chosen column
};

bool always_has_unit(const series::Catalog::Stream& stream, std::size_t column) {
  return std::ranges::all_of(stream.shapes, [column](const series::Catalog::Shape* shape) {
    const int place = shape->in_stream.field_at(column);
    if (place < 0) return true;
    const Field& field = shape->fields[static_cast<std::size_t>(place)];
    return !field.unit.empty() && field.type != FieldType::boolean;
  });
}

std::vector<TestedFields> tested_fields(const series::Catalog& catalog,
                                        const Condition& condition) {
  std::vector<TestedFields> all;
  for (const auto& [name, stream] : catalog.streams()) {
    TestedFields tested{{&stream, {}}};
    for (std::size_t i = 0; i < stream.columns.size() && condition.concerns(name); ++i) {
      const series::Catalog::Column& column = stream.columns[i];
      const auto subject =
          condition.subject_of(name, column.declared.empty() ? column.name : column.declared);
      if (!subject || !column.is_field || column.name == kNanosField) continue;
      if (condition.is_detector && always_has_unit(stream, i)) continue;
      // Any reading shows that a stream as a whole is not missing.
      if (condition.takes_words(*subject) || condition.subject_of(name, ""))
        tested.chosen.stored.insert(tested.subjects.size());
      tested.chosen.columns.push_back(i);
      tested.subjects.push_back(*subject);
    }
    if (!tested.subjects.empty()) all.push_back(std::move(tested));
  }
  return all;
}

// A label has the node and the series_key(), so series of different streams with equal tags meet.
SeriesId id_in(const std::string& label) {
  const std::size_t cut = label.find(' ');
  return {label.substr(0, cut), label.substr(cut + 1)};
}

query::SeriesRequest series_request(const Selection& request, const TestedFields& tested,
                                    std::function<bool(const SeriesId&)> is_wanted) {
  const std::string& stream = tested.chosen.stream->name;
  query::SeriesRequest made;
  made.nodes = request.nodes;
  made.names = request.names;
  made.time_min = request.from;
  made.time_max = request.to;
  made.label = [&condition = request.condition, &stream, is_wanted = std::move(is_wanted)](
                   const series::SeriesName& name) -> Result<std::optional<std::string>> {
    const Tags tags = condition.series_tags(stream, tags_of_series(name.tags));
    const SeriesId id{std::string(name.node), series_key(tags)};
    std::optional<std::string> label;
    if (condition.selects(tags) && (!is_wanted || is_wanted(id))) label = id.node + " " + id.key;
    return label;
  };
  return made;
}

// Reads the readings of one stream, one at a time.
class StreamCursor {
 public:
  StreamCursor(series::Snapshot& context, query::SeriesRequest request, const TestedFields& tested)
      : tested_(tested),
        readings_(context, std::move(request), tested.chosen, {.bytes_max = kCursorBytesMax}) {}

  // Moves to the next reading, which may belong to the next series.
  Result<void> advance() {
    ++index_;
    while (batch_ == nullptr || index_ >= batch_->size()) {
      if (batch_ == nullptr) {
        DUNLIN_ASSIGN(const bool more, readings_.next_group());
        label_ = more ? &readings_.group().front()->label : nullptr;
        if (!more) return {};
      }
      DUNLIN_ASSIGN(batch_, readings_.next());
      index_ = 0;
    }
    return {};
  }

  const std::string* label() const { return label_; }  // null after the last reading
  UtcMicros time() const { return batch_->times[index_]; }
  const std::string& device() const { return readings_.group().front()->log->name; }
  // Puts the values that the condition can compare into `values`.
  void copy_values(const Condition& condition, FieldValues& values) const {
    for (std::size_t i = 0; i < tested_.subjects.size(); ++i)
      condition.put(values, tested_.subjects[i], {time(), batch_->fields[i][index_].value()});
  }

 private:
  const TestedFields& tested_;
  series::SeriesCursor readings_;
  const std::string* label_ = nullptr;
  const series::Batch* batch_ = nullptr;
  std::size_t index_ = 0;
};

// Merges streams whose series with equal tags count as one.
Result<void> read_together(series::Snapshot& context, const Selection& request,
                           std::span<const TestedFields> streams, const VisitSample& visit) {
  std::deque<StreamCursor> cursors;
  for (const TestedFields& each : streams) {
    cursors.emplace_back(context, series_request(request, each, request.is_wanted), each);
    DUNLIN_TRY(cursors.back().advance());
  }
  std::string label, device;
  SeriesId id;
  Sample sample;
  while (true) {
    StreamCursor* next = nullptr;
    for (StreamCursor& each : cursors) {
      if (each.label() == nullptr) continue;
      const int order = next == nullptr ? -1 : each.label()->compare(*next->label());
      if (order < 0 || (order == 0 && each.time() < next->time())) next = &each;
    }
    const bool same_series = next != nullptr && *next->label() == label;
    if (!sample.values.empty() && (!same_series || next->time() != sample.time)) {
      visit(id, device, sample);
      sample.values.clear();
    }
    if (next == nullptr) return {};
    if (!same_series) {
      label = *next->label();
      id = id_in(label);
      device = next->device();
    }
    sample.time = next->time();
    next->copy_values(request.condition, sample.values);
    DUNLIN_TRY(next->advance());
  }
}

Result<void> read_newest(series::Snapshot& context, const Selection& request,
                         const TestedFields& tested, const Imports& imports, LastValues& state) {
  std::size_t found = state.series.size();
  const auto has_room = [&](const SeriesId& id) {
    if (request.is_wanted && !request.is_wanted(id)) return false;
    // A scan may ask about one series several times, so allow for that.
    const bool fits = state.series.contains(id) || ++found <= 3 * request.series_max;
    state.truncated = state.truncated || !fits;
    return fits;
  };
  // The mean of withheld readings says nothing about a limit.
  series::SeriesCursor cursor(
      context, series_request(request, tested, has_room), tested.chosen,
      {.order = series::SeriesCursor::Order::latest, .joined = true, .raw_only = true});
  while (true) {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more) return {};
    const series::Series* const newest = cursor.group().front();
    const SeriesId id = id_in(newest->label);
    const std::span<const series::NearValue> points = cursor.latest(*newest);
    for (std::size_t i = 0; i < points.size(); ++i) {
      const series::Point& last = points[i];
      if (imports.entries.contains({last.from.log, last.from.seq})) continue;
      FieldValues values;
      if (!request.condition.put(values, tested.subjects[i], {last.time, last.value})) continue;
      auto series = state.series.find(id);
      if (series == state.series.end()) {
        state.truncated = state.truncated || state.series.size() == request.series_max;
        if (state.series.size() == request.series_max) continue;
        series = state.series.emplace(id, LastValues::OfSeries{newest->log->name}).first;
      }
      merge_values(series->second.values, values);
    }
  }
}

Result<void> count_readings(series::Snapshot& context, const Selection& request,
                            const TestedFields& tested, LastValues& state) {
  query::SeriesRequest counting = series_request(
      request, tested, [&](const SeriesId& id) { return state.series.contains(id); });
  // Whole days let the scan use summaries.
  counting.time_min = request.from / kUtcDay * kUtcDay;
  counting.time_max = series::ScanFilter::kHighest;
  query::AggregateScan scan(context, counting, tested.chosen);
  while (true) {
    DUNLIN_ASSIGN(const query::GroupBuckets* const counted, scan.next());
    if (counted == nullptr) return {};
    std::int64_t& readings = state.series.at(id_in(counted->label)).readings;
    for (const series::Totals& totals : counted->totals)
      readings = std::max(readings, static_cast<std::int64_t>(totals.count));
  }
}

// Totals spare the scan most readings, and tell nearly all measurements from two states.
Result<void> mark_measurements(series::Snapshot& context, const Selection& request,
                               const TestedFields& tested, LastValues& state) {
  query::SeriesRequest recent = series_request(
      request, tested, [&](const SeriesId& id) { return state.series.contains(id); });
  recent.time_min = std::max(request.from, request.to - kMeasuresFor.count());
  query::AggregateScan scan(context, recent, tested.chosen);
  while (true) {
    DUNLIN_ASSIGN(const query::GroupBuckets* const group, scan.next());
    if (group == nullptr) return {};
    FieldValues& values = state.series.at(id_in(group->label)).values;
    for (const series::Totals& totals : group->totals) {
      const double sum = totals.sum.value();
      if (totals.numbers > 0 &&
          (is_measurement(totals.min) || is_measurement(totals.max) || sum != std::floor(sum)) &&
          !request.condition.measures(values))
        values = {TimedValue{newest_time(values), kSomeMeasurement}};
    }
  }
}

// Calls `read` with a catalog that treats a replaced board and its successor as two devices.
Result<void> with_boards_apart(series::Snapshot& context,
                               const std::function<Result<void>(series::Snapshot&)>& read) {
  series::Replacements only_names;
  for (const series::Catalog::Log& log : context.catalog->logs()) {
    if (log.node != log.log.node.to_string()) only_names.names[log.node] = log.name;
  }
  if (only_names.names.empty()) return read(context);
  // Corrections may test the names that devices had when they were made.
  for (const series::Catalog::Log& log : context.catalog->logs()) {
    if (log.names.empty()) continue;
    only_names.names[log.node] = log.name;
    only_names.renamed[log.node].assign(log.names.begin() + 1, log.names.end());
  }
  const auto corrections = std::make_shared<series::Corrections>(context.catalog->corrections());
  DUNLIN_ASSIGN(const auto catalog, series::Catalog::load(*context.db, only_names, corrections));
  series::Snapshot apart = context;
  apart.catalog = catalog.get();
  return read(apart);
}

Result<void> scan_selection(query::Reader& reader, const Selection& selection,
                            const std::function<Result<void>(series::Snapshot&)>& read) {
  if (selection.from > selection.to) return {};
  return reader.scan(selection.time_max, [&](series::Snapshot& context) {
    return selection.boards_apart ? with_boards_apart(context, read) : read(context);
  });
}

}  // namespace

Result<Imports> read_imports(series::Snapshot& context) {
  Imports imports;
  if (!context.catalog->streams().contains(kImportMarks)) return imports;
  DUNLIN_ASSIGN(const auto chosen,
                series::choose_fields(*context.catalog, kImportMarks, {"stream"}));
  series::SeriesCursor cursor(context, {}, chosen, {});
  while (true) {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more) return imports;
    while (true) {
      DUNLIN_ASSIGN(const series::Batch* const batch, cursor.next());
      if (batch == nullptr) break;
      for (std::size_t i = 0; i < batch->size(); ++i) {
        const series::Provenance& from = batch->from[i];
        imports.entries.emplace(from.log, from.seq);
        const series::Value stream = batch->fields[0][i].value();
        if (const auto* const name = std::get_if<std::string>(&stream))
          imports.streams.emplace(from.log->node, *name);
      }
    }
  }
}

std::string mismatch_of(const Condition& condition, const series::Catalog& catalog) {
  std::vector<std::set<std::string>> tags(condition.subjects.size());
  std::vector<bool> found(tags.size());
  for (const auto& [name, stream] : catalog.streams()) {
    for (std::size_t i = 0; i < stream.columns.size() && condition.concerns(name); ++i) {
      const auto subject = condition.subject_of(name, stream.columns[i].name);
      if (!subject || found[*subject]) continue;
      found[*subject] = true;
      for (const series::Catalog::Column& column : stream.columns) {
        if (column.is_tag) tags[*subject].insert(column.name);
      }
    }
  }
  for (std::size_t i = 0; i < found.size(); ++i) {
    if (!found[i]) return "no device has sent " + condition.subjects[i];
    if (!condition.any_stream && tags[i] != tags[0])
      return condition.subjects[0] + " and " + condition.subjects[i] +
             " have different tags, but a rule combines only the fields of one series";
  }
  return "";
}

Result<LastValues> read_last_values(query::Reader& reader, const Selection& selection) {
  LastValues last;
  const auto read = [&](series::Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const Imports imports,
                  selection.without_imports ? read_imports(context) : Imports());
    for (const TestedFields& tested : tested_fields(*context.catalog, selection.condition)) {
      DUNLIN_TRY(read_newest(context, selection, tested, imports, last));
      if (selection.counts) DUNLIN_TRY(count_readings(context, selection, tested, last));
      if (selection.condition.is_detector)
        DUNLIN_TRY(mark_measurements(context, selection, tested, last));
    }
    return {};
  };
  DUNLIN_TRY(scan_selection(reader, selection, read));
  return last;
}

Result<void> read_samples(query::Reader& reader, const Selection& selection,
                          const VisitSample& visit) {
  return scan_selection(reader, selection, [&](series::Snapshot& context) -> Result<void> {
    const std::vector<TestedFields> streams = tested_fields(*context.catalog, selection.condition);
    if (!selection.condition.any_stream) return read_together(context, selection, streams, visit);
    for (const TestedFields& each : streams)
      DUNLIN_TRY(read_together(context, selection, {&each, 1}, visit));
    return {};
  });
}

}  // namespace dunlin::rules
