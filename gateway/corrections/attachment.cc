#include "gateway/corrections/attachment.h"

#include <algorithm>
#include <cmath>
#include <set>

#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/points.h"
#include "common/series/cursor.h"
#include "common/series/metadata.h"
#include "common/series/rollups/expired_time.h"
#include "gateway/corrections/plain_words.h"

namespace dunlin::corrections {

namespace {

Error cannot_attach(std::string why) {
  return {Errc::invalid_argument, std::move(why)};
}

Error only_rollups(const std::string& field) {
  return {Errc::invalid_argument,
          "retention has rolled up some hours of the history's " + field +
              ", and only readings can be copied to another stream; delete those hours first",
          "retention"};
}

// The values that one field of a sensor has in some range of time.
struct FieldExtent {
  TimeSpan times = {};
  std::optional<double> first = {}, last = {};
  double rise = 0;         // the sum of its steps upwards
  bool rolled_up = false;  // retention has deleted some of the values

  void add(TimeSpan when, const series::Datum& from, const series::Datum& to) {
    times.extend(when);
    for (const std::optional<double> value : {from.as_number(), to.as_number()}) {
      if (!value) continue;
      if (!first) first = value;
      rise += std::max(0.0, *value - last.value_or(*value));
      last = value;
    }
  }
};

struct SensorExtent {
  std::map<std::string, FieldExtent> fields = {};  // those with values
  TimeSpan times = {};
  std::string node = {};
};

// Returns one spelling for those that sources give to the same unit.
std::string plain_unit(const std::string& unit) {
  static const std::map<std::string, std::string> kSame{
      {"Cel", "°C"}, {"degC", "°C"}, {"degF", "°F"}, {"%RH", "%"},
      {"m3", "m³"},  {"By", "B"},    {"mbar", "hPa"}};
  return kSame.contains(unit) ? kSame.at(unit) : unit;
}

class AttachmentPlanner {
 public:
  AttachmentPlanner(Snapshot& context, const AttachmentRequest& request)
      : context_(context), request_(request), sensor_(request.sensor), history_(request.history) {
    for (SensorName* const each : {&sensor_, &history_})
      each->device = std::string(context.catalog->present_name(each->device));
  }

  Result<Attachment> run() {
    if (sensor_.device != history_.device) {
      return cannot_attach("the history is on " + history_.device +
                           ", and readings cannot move to " + sensor_.device +
                           "; export it, import it on " + sensor_.device +
                           " with `dunlin reading import`, and attach that");
    }
    if (!request_.copies() && sensor_.tags == history_.tags)
      return cannot_attach("the history is the sensor itself");
    DUNLIN_ASSIGN(const SensorExtent own, whole_extent(sensor_));
    DUNLIN_ASSIGN(SensorExtent past, whole_extent(history_));
    node_ = own.node;
    if (past.node != node_)
      return cannot_attach("several devices are called " + sensor_.device + "; rename one of them");
    DUNLIN_TRY(match_fields(request_.fields, past, own));
    if (request_.copies()) {
      DUNLIN_TRY(choose_schema());
      keep_chosen(past);
    }
    DUNLIN_TRY(choose_times(past, own));
    if (!request_.copies()) add_steps();
    return std::move(out_);
  }

 private:
  // A copy leaves the other fields of the history alone, so their times do not count.
  void keep_chosen(SensorExtent& of_history) const {
    std::erase_if(of_history.fields,
                  [this](const auto& each) { return !out_.fields.contains(each.first); });
    of_history.times = {};
    for (const auto& [field, values] : of_history.fields) of_history.times.extend(values.times);
  }

  Result<SensorExtent> extent(const SensorName& name, TimeSpan times) {
    DUNLIN_ASSIGN(const series::ChosenFields fields,
                  series::choose_fields(*context_.catalog, name.stream, {}));
    SensorExtent out;
    const std::string tags = tags_json(name.tags);
    series::Selector selector{.time_min = times.first, .time_max = times.last};
    selector.label = [&](const series::SeriesName& each) -> Result<std::optional<std::string>> {
      if (each.device == name.device && each.tags == tags &&
          (out.node.empty() || out.node == each.node)) {
        out.node = each.node;
        return {std::string()};
      }
      return {std::nullopt};
    };
    const auto take = [&](const series::Batch& batch) -> Result<void> {
      const auto add_readings = [&](std::size_t begin, std::size_t end) {
        for (std::size_t i = 0; i < batch.fields.size(); ++i) {
          FieldExtent& field = out.fields[fields.column(i).declared];
          for (std::size_t row = begin; row < end; ++row) {
            if (batch.fields[i].has(row))
              field.add({batch.times[row], batch.times[row]}, batch.fields[i][row], {});
          }
        }
      };
      batch.in_order(add_readings, [&](const series::Rollup& each) {
        FieldExtent& field = out.fields[fields.column(each.field).declared];
        field.add(each.times, each.first, each.last);
        field.rolled_up = field.rolled_up || each.expired;
      });
      return {};
    };
    series::SeriesCursor cursor(context_, selector, fields,
                                {.order = series::SeriesCursor::Order::by_series,
                                 .early = take,
                                 .accepts = [](auto&&...) { return true; },
                                 .expired = true});
    DUNLIN_TRY(cursor.read_all());
    std::erase_if(out.fields, [](const auto& each) { return each.second.times.empty(); });
    for (const auto& [field, values] : out.fields) out.times.extend(values.times);
    return out;
  }

  Result<SensorExtent> whole_extent(const SensorName& name) {
    DUNLIN_ASSIGN(SensorExtent all, extent(name, kAllTimes));
    if (!all.fields.empty()) return all;
    return cannot_attach(name.device + " has no readings of " + name.stream +
                         " with exactly the tags " + tags_json(name.tags));
  }

  // Returns a field as the device has declared it, and as people have described it.
  Field described(const SensorName& name, const std::string& field) const {
    Field merged{field};
    const Catalog& catalog = *context_.catalog;
    const auto is_of_sensor = [&](const Catalog::Shape& shape) {
      const bool has_database = std::ranges::count(shape.fields, kDatabaseTag, &Field::name) > 0;
      return has_database == !tag_value(name.tags, kDatabaseTag).empty() &&
             std::ranges::all_of(name.tags, [&](const auto& tag) {
               return std::ranges::count(shape.fields, tag.first, &Field::name) > 0;
             });
    };
    for (const auto& [index, id] : catalog.definitions_of(catalog.streams().at(name.stream))) {
      const Catalog::Log& log = catalog.logs()[index];
      const Catalog::Shape& shape = *log.definitions->at(id);
      const auto found = std::ranges::find(shape.fields, field, &Field::name);
      if (log.node != node_ || found == shape.fields.end() || !is_of_sensor(shape)) continue;
      merge_metadata(merged, *found);
      merged.type = found->type;
      merged.decimals = found->decimals;
    }
    return context_.metadata->describe(name.stream, name.device, name.tags, merged);
  }

  static std::string names_of(const SensorExtent& extent) {
    std::string text;
    for (const auto& [name, values] : extent.fields) text += (text.empty() ? "" : ", ") + name;
    return text;
  }

  Result<void> match_fields(const std::map<std::string, std::string>& wanted,
                            const SensorExtent& past, const SensorExtent& own) {
    for (const auto& [from, to] : wanted) {
      if (!past.fields.contains(from))
        return cannot_attach("the history has no field " + from + ", only " + names_of(past));
      if (!own.fields.contains(to))
        return cannot_attach("the sensor has no field " + to + ", only " + names_of(own));
      const auto is_rival = [&name = to](const auto& each) { return each.second == name; };
      const bool meets_its_own = !request_.copies() && from != to && past.fields.contains(to);
      if (meets_its_own || std::ranges::count_if(wanted, is_rival) > 1)
        return cannot_attach("two fields of the history would be called " + to);
    }
    for (const auto& [from, values] : past.fields) {
      if (request_.copies() && !wanted.empty() && !wanted.contains(from)) continue;
      const std::string& to = wanted.contains(from) ? wanted.at(from) : from;
      if (!own.fields.contains(to)) continue;
      if (values.first.has_value() != own.fields.at(to).first.has_value())
        return cannot_attach("only one of the history's " + from + " and the sensor's " + to +
                             " has numbers");
      const std::string was = described(history_, from).unit, is = described(sensor_, to).unit;
      if (!was.empty() && !is.empty() && plain_unit(was) != plain_unit(is)) {
        return cannot_attach("the history has " + from + " in " + was + ", but the sensor has " +
                             to + " in " + is +
                             "; first convert the values with UPDATE, and change their unit");
      }
      out_.fields[from] = to;
    }
    if (!out_.fields.empty()) return {};
    return cannot_attach("say which field of the history (" + names_of(past) +
                         ") continues in which field of the sensor (" + names_of(own) + ")");
  }

  // A copy goes into this node's log. It takes the sensor's types, so that the stream keeps them.
  Result<void> choose_schema() {
    if (node_ != request_.gateway) {
      return cannot_attach("a history from another stream is copied, and only " + sensor_.device +
                           " can write readings of its sensors; export the history, and import it "
                           "there with the sensor's stream, tags and fields");
    }
    out_.schema.name = sensor_.stream;
    for (const auto& [key, value] : sensor_.tags)
      out_.schema.fields.push_back({key, FieldType::tag});
    for (const auto& [from, to] : out_.fields) {
      const Field field = described(sensor_, to);
      out_.schema.fields.push_back({to, field.type, "", field.decimals});
    }
    // A rename also covers later writes, so it would take the copy away from the sensor.
    for (const Correction& each : context_.catalog->corrections()) {
      using Action = Correction::Action;
      if (each.undone || !std::ranges::binary_search(each.streams, sensor_.stream)) continue;
      if (each.action == Action::rename_stream ||
          (each.action == Action::rename_field &&
           std::ranges::count(out_.schema.fields, each.old_name, &Field::name) > 0) ||
          (each.action == Action::rename_tag && matches(sensor_.tags, each.tags))) {
        return cannot_attach("a correction (" + in_plain_words(each) +
                             ") would also rename the copied readings");
      }
    }
    return {};
  }

  // The history ends where the sensor's own readings begin, so that no time counts twice.
  Result<void> choose_times(const SensorExtent& past, const SensorExtent& own) {
    // An earlier copy may have become a rollup, which counts at the start of its hour.
    const bool by_hours =
        request_.copies() &&
        std::ranges::any_of(own.fields, [](const auto& each) { return each.second.rolled_up; });
    const UtcMicros begin = by_hours ? series::start_of_hour(past.times.first) : past.times.first;
    DUNLIN_ASSIGN(const SensorExtent later, extent(sensor_, {begin, kAllTimes.last}));
    TimeSpan taken, all;
    for (const auto& [from, to] : out_.fields) {
      all.extend(own.fields.at(to).times);
      if (later.fields.contains(to)) taken.extend(later.fields.at(to).times);
    }
    const Error covered = cannot_attach(
        "the history must begin before the sensor's own readings, or lie in a gap between them");
    if (taken.empty()) return covered;
    const bool overlaps = past.times.last >= taken.first;
    end_ = overlaps && request_.whole_hours ? series::start_of_hour(taken.first) : taken.first;
    // Between two regular readings of the sensor lies no gap, but perhaps one reading of the
    // history.
    if (overlaps && all.first < past.times.first &&
        end_ - past.times.first < past.times.last - end_)
      return covered;
    DUNLIN_ASSIGN(SensorExtent attached, extent(history_, {kAllTimes.first, end_ - 1}));
    if (request_.copies()) keep_chosen(attached);
    if (attached.fields.empty()) return covered;
    for (const auto& [field, values] : attached.fields) {
      if (request_.copies() && values.rolled_up) return only_rollups(field);
    }
    out_.times = attached.times;
    if (overlaps) out_.overlap = end_;
    for (const auto& [from, to] : out_.fields) {
      if (attached.fields.contains(from) && later.fields.contains(to))
        DUNLIN_TRY(check_counter(from, attached.fields.at(from), later.fields.at(to)));
    }
    return {};
  }

  // Refuses another meter whose reading would count as consumption at the moment of the change.
  Result<void> check_counter(const std::string& field, const FieldExtent& before,
                             const FieldExtent& after) const {
    constexpr double kTimesUsualMax = 10;
    if (!before.last || !after.first ||
        (described(history_, field).kind != FieldKind::counter &&
         described(sensor_, out_.fields.at(field)).kind != FieldKind::counter))
      return {};
    const double step = *after.first - (*after.first >= *before.last ? *before.last : 0);
    const auto length = [](UtcMicros from, UtcMicros to) {
      return static_cast<double>(std::max(to - from, series::kDayMicros));
    };
    const auto rate = [&](const FieldExtent& of) {
      return of.rise / length(of.times.first, of.times.last);
    };
    if (step <= kTimesUsualMax * std::max(rate(before), rate(after)) *
                    length(before.times.last, after.times.first))
      return {};
    return cannot_attach(
        "the counter " + field + " would jump from " + std::to_string(*before.last) + " to " +
        std::to_string(*after.first) +
        ", which would count as consumption; first shift the history's values with UPDATE");
  }

  // Returns a correction that selects the history's series, and no other.
  Correction of_history(Correction::Action action) const {
    Correction out{.action = action, .streams = {history_.stream}, .nodes = {node_}};
    for (const Catalog::Column& column : context_.catalog->streams().at(history_.stream).columns) {
      if (column.is_tag)
        out.tags.push_back(
            {column.declared, {std::string(tag_value(history_.tags, column.declared))}});
    }
    return out;
  }

  void add_steps() {
    using Action = Correction::Action;
    CorrectionRequest moved{of_history(Action::update), true};
    moved.correction.time_max = end_ - 1;
    for (const auto& [from, to] : out_.fields) {
      if (from == to) continue;
      moved.new_fields[to] = from;
      moved.correction.set.push_back({to, double_quoted(from)});
      moved.correction.set.push_back({from, "NULL"});
    }
    if (!moved.correction.set.empty()) out_.steps.push_back(std::move(moved));
    Correction retagged = of_history(Action::rename_tag);
    retagged.time_max = end_ - 1;
    std::set<std::string> keys;
    for (const Tags* const tags : {&sensor_.tags, &history_.tags}) {
      for (const auto& [key, value] : *tags) keys.insert(key);
    }
    for (const std::string& key : keys) {
      const std::string value(tag_value(sensor_.tags, key));
      if (value != tag_value(history_.tags, key))
        retagged.set.push_back({key, single_quoted(value)});
    }
    out_.steps.push_back({std::move(retagged), true});
  }

  Snapshot& context_;
  const AttachmentRequest& request_;
  SensorName sensor_, history_;
  std::string node_;
  UtcMicros end_ = 0;  // the attached readings are before this time
  Attachment out_;
};

// Adds a value in the type of its field, as far as that can hold the value.
Result<void> add_as(const Field& field, const series::Datum& value, Rows& rows) {
  const std::optional<double> number = value.as_number();
  if (value.is_null()) {
    rows.add_missing();
  } else if (value.kind == series::Datum::Kind::text) {
    rows.add_text(value.text());
  } else if (field.type == FieldType::boolean) {
    if (number != 0 && number != 1)
      return cannot_attach("the sensor's " + field.name + " is a switch, but the history has " +
                           "other values than 0 and 1");
    rows.add_boolean(number == 1);
  } else if (value.kind == series::Datum::Kind::integer && field.type == FieldType::int64) {
    rows.add_integer(value.integer);
  } else if (const auto mantissa = series::mantissa_of(*number, field.decimals);
             mantissa && field.type != FieldType::float64) {
    rows.add_integer(*mantissa);
  } else {
    rows.add_real(*number);
  }
  return {};
}

}  // namespace

Result<void> copy_history(Reader& reader, const AttachmentRequest& request, const Attachment& plan,
                          const std::function<Result<void>(Rows)>& take) {
  constexpr std::size_t kCopyRowsMax = 5000;
  const Tags& tags = request.sensor.tags;
  Rows newest_first(plan.schema.fields.size());
  const auto hand_over = [&]() -> Result<void> {
    Rows rows(newest_first.fields());
    for (std::size_t row = newest_first.size(); row-- > 0;) rows.add_row(newest_first, row);
    newest_first.clear();
    return rows.empty() ? Result<void>() : take(std::move(rows));
  };
  return reader.scan(std::chrono::minutes(10), [&](Snapshot& context) -> Result<void> {
    std::vector<std::string> names;
    for (const auto& [from, to] : plan.fields) names.push_back(from);
    DUNLIN_ASSIGN(const series::ChosenFields fields,
                  series::choose_fields(*context.catalog, request.history.stream, names));
    series::Selector selector{
        .nodes = {request.gateway}, .time_min = plan.times.first, .time_max = plan.times.last};
    selector.label = [own = tags_json(request.history.tags)](
                         const series::SeriesName& each) -> Result<std::optional<std::string>> {
      return each.tags == own ? std::optional(std::string()) : std::nullopt;
    };
    series::SeriesCursor cursor(context, selector, fields,
                                {.order = series::SeriesCursor::Order::newest_first});
    DUNLIN_ASSIGN(const bool found, cursor.next_group());
    while (found) {
      DUNLIN_ASSIGN(const series::Batch* const batch, cursor.next());
      if (batch == nullptr) break;
      for (std::size_t row = 0; row < batch->size(); ++row) {
        if (newest_first.size() >= kCopyRowsMax && newest_first.times().back() != batch->times[row])
          DUNLIN_TRY(hand_over());
        newest_first.begin_row(batch->times[row]);
        for (const auto& [key, value] : tags) newest_first.add_text(value);
        for (std::size_t i = 0; i < names.size(); ++i)
          DUNLIN_TRY(
              add_as(plan.schema.fields[tags.size() + i], batch->fields[i][row], newest_first));
      }
    }
    return hand_over();
  });
}

Result<Correction> deletion_of_import(Reader& reader, std::int64_t import) {
  const SqlValue values[] = {import};
  const Result<query::Table> marks = reader.query(
      "SELECT lower(hex(l.node)) || '/' || m.epoch || '/' || m.track, m.seq, m.stream, m.time, "
      "m.last FROM " +
          double_quoted(std::string("stream_") + kImportMarks) +
          " m CROSS JOIN logs l WHERE m.import = ? AND l.track = m.track AND printf('%016x', "
          "l.epoch) = m.epoch",
      values, {.rows_max = 1'000'000, .bytes_max = 256 << 20});
  if (!marks.ok() && marks.error().reason != query::kNoSuchTable) return marks.error();
  if (!marks.ok() || marks->rows.empty()) return {Errc::not_found, "there is no such import"};
  Correction out{.action = Correction::Action::remove};
  std::set<std::string> streams;
  TimeSpan times;
  for (const SqlValues& row : marks->rows) {
    DUNLIN_ASSIGN(const LogId log, LogId::from_string(std::get<std::string>(row[0])));
    const auto seq = static_cast<Seq>(std::get<std::int64_t>(row[1]));
    out.entries[log].insert(Interval{seq, seq});
    streams.insert(std::get<std::string>(row[2]));
    times.extend({std::get<std::int64_t>(row[3]), std::get<std::int64_t>(row[4])});
  }
  out.streams.assign(streams.begin(), streams.end());
  out.time_min = times.first;
  out.time_max = times.last;
  return out;
}

Result<Attachment> plan_attachment(Reader& reader, const AttachmentRequest& request) {
  Attachment plan;
  DUNLIN_TRY(reader.scan(std::chrono::seconds(20), [&](Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(plan, AttachmentPlanner(context, request).run());
    return {};
  }));
  return plan;
}

}  // namespace dunlin::corrections
