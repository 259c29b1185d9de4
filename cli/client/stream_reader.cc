#include "cli/client/stream_reader.h"

#include <algorithm>
#include <map>
#include <set>

#include "common/base/config/nearest.h"
#include "common/base/text.h"
#include "common/base/time_parser.h"
#include "common/base/units.h"
#include "common/base/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"

namespace dunlin::cli {

namespace {

using query::plain_text;

using query::Reading;
using query::ValueView;

// Passes each row of a query to a function.
class RowCallback final : public query::RowSink {
 public:
  using Take = std::function<Result<void>(std::span<const ValueView> row)>;
  explicit RowCallback(Take take) : take_(std::move(take)) {}
  void begin(const std::vector<std::string>&) override {}
  Result<bool> add(std::span<const ValueView> row) override {
    DUNLIN_TRY(take_(row));
    return false;
  }

 private:
  const Take take_;
};

Result<std::vector<SqlValues>> all_rows(const RowSource& node, const std::string& sql,
                                        const SqlValues& values) {
  std::vector<SqlValues> rows;
  RowCallback sink([&](std::span<const ValueView> row) {
    std::ranges::transform(row, std::back_inserter(rows.emplace_back()), query::copy_of);
    return Result<void>();
  });
  DUNLIN_TRY(node(sql, values, sink));
  return rows;
}

std::string_view text_in(const ValueView& value) {
  const auto* text = std::get_if<std::string_view>(&value);
  return text == nullptr ? std::string_view() : *text;
}

// Builds readings from rows that hold one value each, in any order. The columns are: time, node,
// name, tags, the log entry, field, value, and the nanoseconds of a point.
class ValueJoiner {
 public:
  explicit ValueJoiner(const std::string& stream) : stream_(stream) {}

  Result<void> add(std::span<const ValueView> row) {
    const SqlValue nanos = query::copy_of(row[7]);
    const std::string key = std::string(text_in(row[1])) + plain_text(nanos) +
                            std::string(text_in(row[3])) + std::string(text_in(row[4]));
    Group& group = groups_[{query::copy_of(row[0]), key}];
    // One entry may have several readings with the same time and tags. Each has a row for each
    // field, even without a value. So the nth row of a field belongs to the nth reading.
    const std::string field(text_in(row[5]));
    const std::size_t nth = group.rows_of_field[field]++;
    if (nth == group.readings.size()) {
      DUNLIN_ASSIGN(Tags tags, tags_from_json(text_in(row[3])));
      group.readings.push_back(readings.size());
      readings.push_back({.time = query::copy_of(row[0]),
                          .stream = stream_,
                          .node = std::string(text_in(row[1])),
                          .name = std::string(text_in(row[2])),
                          .tags = std::move(tags)});
      if (nanos.index() != 0) readings.back().fields.emplace_back(kNanosField, nanos);
      bytes += 512 + 4 * key.size();
    }
    if (row[6].index() != 0)
      readings[group.readings[nth]].fields.emplace_back(field, query::copy_of(row[6]));
    bytes += 192 + text_in(row[6]).size();
    return {};
  }

  std::vector<Reading> readings;
  std::size_t bytes = 0;  // an estimate of the memory in use

 private:
  struct Group {
    std::vector<std::size_t> readings;
    std::map<std::string, std::size_t> rows_of_field;
  };
  const std::string& stream_;
  std::map<std::pair<SqlValue, std::string>, Group> groups_;
};

// The formatted readings of one window of time.
struct Page {
  struct Line {
    UtcMicros time;
    std::size_t begin, size;
  };
  std::string text;
  std::vector<Line> lines;
  std::size_t bytes = 0;                          // the memory that the window has needed
  UtcMicros first = INT64_MAX, last = INT64_MIN;  // of the rows that the node has sent
};

std::int64_t round_down(std::int64_t time, std::int64_t step) {
  return time - ((time % step) + step) % step;
}

}  // namespace

Result<std::vector<std::string>> stream_names(const RowSource& node) {
  DUNLIN_ASSIGN(const auto rows, all_rows(node,
                                          "SELECT DISTINCT present_stream(node, epoch, id) AS "
                                          "shown FROM streams WHERE shown NOT NULL"
                                          " ORDER BY 1",
                                          {}));
  std::vector<std::string> names;
  for (const SqlValues& row : rows) names.push_back(plain_text(row.at(0)));
  std::erase_if(names, is_internal_stream);
  return names;
}

Result<UtcMicros> time_from(const std::string& text, const TimeZone& zone) {
  if (text == "now") return utc_now();
  // Only a long number counts as microseconds. A short one more likely means a year or seconds.
  if (text.size() > 13 && text.size() < 19 &&
      text.find_first_not_of("0123456789") == std::string::npos)
    return std::strtoll(text.c_str(), nullptr, 10);
  if (const auto age = parse_duration(text); age.ok()) return utc_now() - age->count();
  if (const std::optional<UtcMicros> time = TimeParser(zone).parse(text)) return *time;
  return {Errc::invalid_argument,
          "cannot read the time " + text +
              "; write it like '2026-11-22 10:30', or like 7d for seven days ago"};
}

Result<std::vector<query::TagCondition>> tag_conditions_from(
    const std::vector<std::string>& pairs) {
  std::vector<query::TagCondition> conditions;
  for (const std::string& pair : pairs) {
    const std::size_t equals = pair.find('=');
    if (equals == std::string::npos || equals == 0)
      return {Errc::invalid_argument, "cannot read " + pair + "; write a tag like room=kitchen"};
    const std::string key = pair.substr(0, equals);
    auto known = std::ranges::find(conditions, key, &query::TagCondition::key);
    if (known == conditions.end()) known = conditions.insert(known, {key, {}});
    known->values.push_back(pair.substr(equals + 1));
  }
  return conditions;
}

// How to ask series() for the periods of a selection.
struct StreamReader::Buckets {
  std::vector<std::string> arguments;  // from the bucket on
  std::string column = "mean";
  std::int64_t length = 0;
  UtcMicros from = 0, to = 0;  // the periods begin in this range
};

// The parts of a query for readings, and the way from its rows to readings.
struct StreamReader::Source {
  using Take = std::function<Result<void>(const Reading&)>;

  // Returns the placeholder of a further parameter.
  std::string bind(SqlValue value) {
    values.push_back(std::move(value));
    return "?" + std::to_string(values.size());
  }

  // Passes each reading to `take`, in no particular order. Notes the times and the memory in
  // `page`, and returns `too_large` as soon as that exceeds `bytes_max`.
  Result<void> fetch(const StreamReader& reader, Page& page, std::size_t bytes_max,
                     const Take& take) const {
    ValueJoiner joiner(reader.stream_);
    Reading reading{.stream = reader.stream_};
    RowCallback sink([&](std::span<const ValueView> row) -> Result<void> {
      const bool fits = row.size() == (wide ? 3 + reader.fields_.size() : 8);
      const auto* time = fits ? std::get_if<std::int64_t>(&row[0]) : nullptr;
      if (time == nullptr) return {Errc::malformed, "the node's answer has no readings"};
      page.first = std::min(page.first, *time);
      page.last = std::max(page.last, *time);
      page.bytes = page.text.size() + page.lines.size() * sizeof(Page::Line) + joiner.bytes;
      if (page.bytes > bytes_max) return {Errc::too_large, "the page is full"};
      if (!wide) return joiner.add(row);
      fill(reading, reader.fields_, row);
      return take(reading);
    });
    DUNLIN_TRY(reader.node_("SELECT " + columns + " FROM " + from, values, sink));
    for (const Reading& each : joiner.readings) DUNLIN_TRY(take(each));
    return {};
  }

  static void fill(Reading& reading, const std::vector<Field>& fields,
                   std::span<const ValueView> row) {
    reading.time = query::copy_of(row[0]);
    reading.node = text_in(row[1]);
    reading.name = text_in(row[2]);
    reading.tags.clear();
    reading.fields.clear();
    for (std::size_t i = 0; i < fields.size(); ++i) {
      const ValueView& value = row[3 + i];
      if (fields[i].type != FieldType::tag) {
        if (value.index() != 0) reading.fields.emplace_back(fields[i].name, query::copy_of(value));
      } else if (!text_in(value).empty()) {
        reading.tags.emplace_back(fields[i].name, text_in(value));
      }
    }
  }

  bool wide = false;  // a row is a reading, and not one value
  std::string columns = "time, node, name";
  std::string from;  // the table and a WHERE clause
  SqlValues values;
};

Result<StreamReader> StreamReader::open(const RowSource& node, const std::string& stream) {
  DUNLIN_ASSIGN(
      const auto definitions,
      all_rows(node,
               "SELECT present_schema(node, epoch, id), present_stream(node, epoch, id) AS shown"
               " FROM streams WHERE shown = ? COLLATE NOCASE GROUP BY 1, 2"
               " ORDER BY min(version), min(definition)",
               {stream}));
  DUNLIN_ASSIGN(const auto devices, all_rows(node,
                                             "SELECT DISTINCT hex(node) FROM streams"
                                             " WHERE present_stream(node, epoch, id) = ? LIMIT 2",
                                             {stream}));
  StreamReader reader(node, stream);
  reader.has_one_device_ = devices.size() == 1;
  std::set<std::string> columns{"node", "name", "epoch",   "seq",
                                "row",  "time", "$bucket", "$aggregate"};
  bool found = false;
  std::size_t name_bytes = 0;
  for (const SqlValues& row : definitions) {
    if (plain_text(row.at(1)) != stream) {
      reader.has_plain_table_ = false;
      continue;
    }
    found = true;
    for (const nlohmann::json& each : nlohmann::json::parse(plain_text(row.at(0)))) {
      DUNLIN_ASSIGN(const FieldType type, field_type_from(each.at(1).get<std::string>()));
      const Field field{each.at(0).get<std::string>(), type, each.at(2).get<std::string>(),
                        each.at(3).get<std::uint8_t>()};
      const auto known = std::ranges::find(reader.fields_, field.name, &Field::name);
      if (known == reader.fields_.end()) {
        reader.fields_.push_back(field);
        name_bytes += 16 + field.name.size();
        // The statement may have 16 KiB, and the table 1,000 columns.
        if (!columns.insert(lower(field.name)).second || name_bytes > 6000 || field.name.empty() ||
            field.name.find('\0') != std::string::npos)
          reader.has_plain_table_ = false;
      } else if (known->type != field.type) {
        const bool tag = known->type == FieldType::tag || field.type == FieldType::tag;
        known->type = tag ? FieldType::tag : FieldType::float64;
        if (tag) reader.has_plain_table_ = false;
      }
    }
  }
  if (!found) {
    DUNLIN_ASSIGN(const std::vector<std::string> names, stream_names(node));
    return {Errc::invalid_argument,
            "`dunlin streams` lists no stream " + stream + config::did_you_mean(stream, names)};
  }
  std::ranges::stable_sort(reader.fields_, {}, [](const Field& field) {
    const bool tag = field.type == FieldType::tag;
    return std::pair(!tag, tag ? std::string_view(field.name) : std::string_view());
  });
  return reader;
}

bool StreamReader::has_tag(const std::string& key) const {
  const auto found = std::ranges::find(fields_, key, &Field::name);
  return found != fields_.end() && found->type == FieldType::tag;
}

Result<StreamReader::Buckets> StreamReader::buckets_of(const Selection& selection) const {
  const Periods& periods = *selection.periods;
  Buckets buckets{.arguments = {}, .to = selection.to};
  std::string tags;
  for (const std::string& tag : periods.group_by) tags += (tags.empty() ? "" : ",") + tag;
  for (const auto& [key, text] :
       {std::pair("", periods.aggregate), std::pair("fill=", periods.fill),
        std::pair("hold=", periods.hold), std::pair("by=", tags)}) {
    if (!text.empty()) buckets.arguments.push_back(key + text);
  }
  if (!periods.aggregate.empty()) {
    DUNLIN_TRY(query::parse_aggregate(periods.aggregate));
    buckets.column = "value";
  }
  if (!periods.zone.empty()) buckets.arguments.push_back(periods.zone);
  query::SeriesRequest request;
  DUNLIN_TRY(query::read_arguments(periods.every, buckets.arguments, request));
  buckets.arguments.insert(buckets.arguments.begin(), periods.every);
  buckets.length = request.bucket;
  buckets.from = request.start_of(selection.from);

  const auto is_grouped = [&](const query::TagCondition& condition) {
    return std::ranges::count(periods.group_by, condition.key) > 0;
  };
  if (!tags.empty() &&
      (!selection.devices.empty() || !std::ranges::all_of(selection.where, is_grouped)))
    return {Errc::invalid_argument, "with --group-by, select only by the tags of the groups"};
  // Values that hold or fill would reach to the ends of each page, so give the range its ends here.
  const bool reaches =
      !periods.fill.empty() || std::ranges::any_of(request.aggregates, &query::Aggregate::holds);
  if (!reaches || !query::is_open_end(selection.from)) return buckets;
  DUNLIN_ASSIGN(
      const auto span,
      all_rows(node_, "SELECT min(time), max(time) FROM samples WHERE stream = ?", {stream_}));
  const auto* const first = std::get_if<std::int64_t>(&span.at(0).at(0));
  if (first == nullptr) return buckets;
  if (!periods.fill.empty()) buckets.from = request.start_of(*first);
  if (query::is_open_end(buckets.to))
    buckets.to = std::get<std::int64_t>(span[0].at(1)) + std::max<std::int64_t>(request.hold, 1);
  return buckets;
}

StreamReader::Source StreamReader::source_of(const Buckets* buckets,
                                             const std::vector<query::TagCondition>& where) const {
  Source source;
  source.wide = has_plain_table_ && buckets == nullptr;
  if (source.wide) {
    for (const Field& field : fields_) source.columns += ", " + double_quoted(field.name);
    source.from = double_quoted("stream_" + stream_) + "('stored') WHERE true";
  } else if (buckets == nullptr) {
    source.columns += ", tags, epoch || seq, field, value";
    source.columns += has_tag(std::string(kDatabaseTag)) ? ", _ns" : ", NULL";
    source.from = "samples('stored') WHERE stream = " + source.bind(stream_);
  } else {
    // Round the means to 13 digits, so that a mean prints as 54.075 and not as 54.074999999999996.
    const std::string& value = buckets->column;
    source.columns += ", tags, '', field, iif(typeof(" + value + ") = 'real' AND abs(" + value +
                      ") < 1e9, CAST(printf('%.13g', " + value + ") AS REAL), " + value + "), NULL";
    source.from = "series(" + source.bind(stream_) + ", '*'";
    for (const std::string& argument : buckets->arguments)
      source.from += ", " + source.bind(argument);
    source.from += ") WHERE true";
  }
  for (const auto& [key, wanted] : where) {
    std::string tag =
        !has_tag(key) ? "NULL"
        : source.wide
            ? double_quoted(key)
            : "(SELECT j.atom FROM json_each(tags) j WHERE j.key = " + source.bind(key) + ")";
    // Only a plain column lets the node use its index.
    if (std::ranges::count(wanted, "") > 0) tag = "ifnull(" + tag + ", '')";
    std::string list;
    for (const std::string& value : wanted) list += (list.empty() ? "" : ", ") + source.bind(value);
    source.from += " AND " + tag + " IN (" + list + ")";
  }
  return source;
}

Result<void> StreamReader::read(const Selection& selection, const Format& format,
                                const Write& write) const {
  std::vector<std::string> known;
  for (const Field& field : fields_) {
    if (field.type == FieldType::tag) known.push_back(field.name);
  }
  for (const query::TagCondition& condition : selection.where) {
    if (!has_tag(condition.key))
      return {Errc::invalid_argument, "the stream " + stream_ + " has no tag " + condition.key +
                                          config::did_you_mean(condition.key, known)};
  }
  DUNLIN_ASSIGN(const auto devices,
                all_rows(node_,
                         "SELECT DISTINCT id, present_name(id, n.name) FROM"
                         " (SELECT present_node(lower(hex(node))) AS id FROM streams"
                         " WHERE present_stream(node, epoch, streams.id) = ?)"
                         " LEFT JOIN nodes n ON n.node = id ORDER BY 2, 1",
                         {stream_}));
  known.clear();
  for (const SqlValues& device : devices)
    std::ranges::transform(device, std::back_inserter(known), plain_text);
  for (const std::string& wanted : selection.devices) {
    if (std::ranges::count(known, wanted) == 0)
      return {Errc::invalid_argument, "no device " + wanted + " has the stream " + stream_ +
                                          config::did_you_mean(wanted, known)};
  }
  const auto is_wanted = [&](const SqlValue& name) {
    return std::ranges::count(selection.devices, plain_text(name)) > 0;
  };
  std::optional<Buckets> periods;
  if (selection.periods) {
    DUNLIN_ASSIGN(periods, buckets_of(selection));
  }
  const Buckets* const buckets = periods ? &*periods : nullptr;
  const bool grouped = periods && !selection.periods->group_by.empty();
  if (grouped) DUNLIN_TRY(read_device("", selection, buckets, format, write));
  for (const SqlValues& device : devices) {
    if (!grouped && (selection.devices.empty() || std::ranges::any_of(device, is_wanted)))
      DUNLIN_TRY(read_device(plain_text(device.at(0)), selection, buckets, format, write));
  }
  DUNLIN_ASSIGN(const StreamReader now, open(node_, stream_));
  if (now.fields_.size() > fields_.size()) return stream_has_changed();
  return {};
}

// Reads the time range in consecutive windows, and sorts each in memory. The window shrinks when
// its readings do not fit into a page. Otherwise the next one aims at half a page.
Result<void> StreamReader::read_device(const std::string& id, const Selection& selection,
                                       const Buckets* buckets, const Format& format,
                                       const Write& write) const {
  const std::int64_t step = buckets == nullptr ? 1 : buckets->length;
  const UtcMicros end = buckets == nullptr ? selection.to : buckets->to;
  std::int64_t from = buckets == nullptr ? selection.from : buckets->from, width = end - from;
  while (from < end) {
    const std::int64_t to = from + std::min(width, end - from);
    Source source = source_of(buckets, selection.where);
    if (!id.empty()) source.from += " AND node = " + source.bind(id);
    source.from += " AND time >= " + source.bind(from);
    source.from += " AND time < " + source.bind(to);
    Page page;
    const bool can_shrink = to - from > step;
    const Result<void> fetched =
        source.fetch(*this, page, can_shrink ? selection.page_bytes_max : SIZE_MAX,
                     [&](const Reading& reading) -> Result<void> {
                       DUNLIN_ASSIGN(const std::string line, format(reading));
                       page.lines.push_back(
                           {std::get<std::int64_t>(reading.time), page.text.size(), line.size()});
                       page.text += line;
                       return {};
                     });
    const bool has_rows = page.first >= from && page.first <= page.last && page.last < to;
    if (!fetched.ok()) {
      const Errc code = fetched.error().code;
      if (!can_shrink || (code != Errc::timeout && code != Errc::too_large)) return fetched;
      width = has_rows ? page.first - from + (page.last - page.first) / 4 + step : (to - from) / 16;
      width = std::max(step, round_down(std::min(width, to - from - 1), step));
      continue;
    }
    std::ranges::stable_sort(page.lines, {}, &Page::Line::time);
    for (const Page::Line& line : page.lines)
      DUNLIN_TRY(write(std::string_view(page.text).substr(line.begin, line.size)));
    const double growth = std::min(
        static_cast<double>(selection.page_bytes_max) / 2 / static_cast<double>(page.bytes + 1),
        16.0);
    const double next = growth * static_cast<double>(to - (has_rows ? page.first : from));
    width = std::max(step, round_down(static_cast<std::int64_t>(std::min(next, 4e18)), step));
    from = to;
  }
  return {};
}

Result<std::vector<Reading>> StreamReader::newest(
    std::int64_t count, const std::vector<query::TagCondition>& where) const {
  // Find the time of the `count` newest readings first. `samples` has a row for each field.
  Source source = source_of(nullptr, where);
  const std::int64_t rows = source.wide ? count : count * std::ssize(fields_);
  DUNLIN_ASSIGN(
      const auto oldest,
      all_rows(node_,
               "SELECT min(time) FROM (SELECT time FROM " + source.from +
                   " AND time IS NOT NULL ORDER BY time DESC LIMIT " + std::to_string(rows) + ")",
               source.values));
  source.from += " AND time >= " + source.bind(oldest.at(0).at(0));
  std::vector<Reading> readings;
  Page unused;
  DUNLIN_TRY(source.fetch(*this, unused, SIZE_MAX, [&](const Reading& reading) {
    readings.push_back(reading);
    return Result<void>();
  }));
  std::ranges::stable_sort(readings, {}, &Reading::time);
  readings.erase(readings.begin(), readings.end() - std::min(std::ssize(readings),
                                                             static_cast<std::ptrdiff_t>(count)));
  return readings;
}

Error stream_has_changed() {
  return {Errc::closed, "the stream got a new field during the export; export it again"};
}

}  // namespace dunlin::cli
