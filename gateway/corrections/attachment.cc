#include "gateway/corrections/attachment.h"

#include <algorithm>
#include <set>

#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/points.h"
#include "common/series/cursor.h"
#include "common/series/metadata.h"
#include "common/series/rollups/expired_time.h"

namespace dunlin::corrections {

namespace {

Error cannot_attach(std::string why) {
  return {Errc::invalid_argument, std::move(why)};
}

// The values that one field of a sensor has in some range of time.
struct FieldExtent {
  TimeSpan times = {};
  std::optional<double> first = {}, last = {};
  double rise = 0;  // the sum of its steps upwards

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
  std::set<std::string> others = {};  // the node and the tags of each other series of the stream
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
    if (in_one_stream() && sensor_.tags == history_.tags)
      return cannot_attach("the history is the sensor itself");
    DUNLIN_ASSIGN(const SensorExtent own, whole_extent(sensor_));
    DUNLIN_ASSIGN(const SensorExtent past, whole_extent(history_));
    node_ = own.node;
    if (past.node != node_)
      return cannot_attach("several devices are called " + sensor_.device + "; rename one of them");
    DUNLIN_TRY(match_fields(request_.fields, past, own));
    if (!in_one_stream()) DUNLIN_TRY(check_stream_can_move(past, own));
    DUNLIN_TRY(choose_times(past, own));
    add_steps(past);
    return std::move(out_);
  }

 private:
  bool in_one_stream() const { return sensor_.stream == history_.stream; }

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
      out.others.insert(std::string(each.node) + std::string(each.tags));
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
        out.fields[fields.column(each.field).declared].add(each.times, each.first, each.last);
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
      return shape.has_points() == !tag_value(name.tags, kDatabaseTag).empty() &&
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
      if ((from != to && past.fields.contains(to)) || std::ranges::count_if(wanted, is_rival) > 1)
        return cannot_attach("two fields of the history would be called " + to);
    }
    for (const auto& [from, values] : past.fields) {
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

  // A correction can only move a whole stream.
  Result<void> check_stream_can_move(const SensorExtent& past, const SensorExtent& own) const {
    const std::string &from = history_.stream, &to = sensor_.stream;
    if (!past.others.empty() && !request_.whole_stream) {
      return Error{Errc::invalid_argument,
                   "the stream " + from + " also has " +
                       count_of(past.others.size(), "other sensor") + ". They would move to " + to +
                       " with their tags and fields, and queries of " + from +
                       " would find nothing. To avoid that, export this sensor, import it as a "
                       "stream of its own, and attach that",
                   "shared_stream"};
    }
    std::set<std::string> moving = past.others, staying = own.others;
    staying.insert(node_ + tags_json(sensor_.tags));
    moving.insert(node_ + tags_json(history_.tags));
    const auto meets = [&](const std::string& each) { return staying.contains(each); };
    // Of a stream of its own, no reading keeps its tags.
    if (!past.others.empty() && std::ranges::any_of(moving, meets))
      return cannot_attach(from + " and " + to +
                           " have sensors with the same tags, which would be joined");
    if (past.others.empty() && past.times.last > own.times.last)
      return cannot_attach(
          "the history has newer readings than the sensor, so it may still be in use");
    if (tag_value(history_.tags, kDatabaseTag).empty() &&
        !tag_value(sensor_.tags, kDatabaseTag).empty())
      return cannot_attach(
          "the sensor belongs to a database; import the history into that database, too");
    return {};
  }

  // The history ends where the sensor's own readings begin, so that no time counts twice.
  Result<void> choose_times(const SensorExtent& past, const SensorExtent& own) {
    DUNLIN_ASSIGN(const SensorExtent later, extent(sensor_, {past.times.first, kAllTimes.last}));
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
    DUNLIN_ASSIGN(const SensorExtent attached, extent(history_, {kAllTimes.first, end_ - 1}));
    if (attached.fields.empty()) return covered;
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

  void add_steps(const SensorExtent& past) {
    using Action = Correction::Action;
    const auto add = [this](Correction step) { out_.steps.push_back({std::move(step), true}); };
    // A stream of its own moves with all its names. In a shared one, only this series changes.
    const bool alone = !in_one_stream() && past.others.empty();
    if (alone && out_.overlap) {
      Correction overlap = of_history(Action::remove);
      overlap.time_min = end_;
      add(std::move(overlap));
    }
    CorrectionRequest moved{of_history(Action::update), true};
    moved.correction.time_max = end_ - 1;
    for (const auto& [from, to] : out_.fields) {
      if (from == to || alone) continue;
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
    out_.counting_step = out_.steps.size();
    if (!retagged.set.empty()) add(std::move(retagged));
    if (in_one_stream()) return;
    const bool counts = out_.counting_step < out_.steps.size();
    for (const auto& [from, values] : past.fields) {
      if (alone && out_.fields.contains(from) && out_.fields.at(from) != from)
        add({.action = Action::rename_field,
             .streams = {history_.stream},
             .old_name = from,
             .new_name = out_.fields.at(from)});
    }
    if (!counts) out_.counting_step = out_.steps.size();
    add({.action = Action::rename_stream,
         .streams = {history_.stream},
         .new_name = sensor_.stream});
  }

  Snapshot& context_;
  const AttachmentRequest& request_;
  SensorName sensor_, history_;
  std::string node_;
  UtcMicros end_ = 0;  // the attached readings are before this time
  Attachment out_;
};

}  // namespace

Result<Attachment> plan_attachment(Reader& reader, const AttachmentRequest& request) {
  Attachment plan;
  DUNLIN_TRY(reader.scan(std::chrono::seconds(20), [&](Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(plan, AttachmentPlanner(context, request).run());
    return {};
  }));
  return plan;
}

}  // namespace dunlin::corrections
