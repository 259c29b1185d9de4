#include "gateway/series/series_endpoint.h"

#include <algorithm>
#include <sstream>

#include "common/api/read/reading_endpoints.h"
#include "common/base/time/time_parser.h"
#include "common/base/time/wall_clock.h"
#include "common/query/computed.h"
#include "common/query/sql/column_types.h"
#include "common/query/views.h"
#include "common/series/device_labels.h"
#include "gateway/series/state_changes.h"

namespace dunlin::gateway {

namespace {

using api::ResultStream;
using query::SeriesRequest;

constexpr std::int64_t kSummaryMicros = 3'600'000'000;
// Times more than 73,000 years from 1970 are refused, so that their differences cannot overflow.
constexpr std::int64_t kFarthest = std::int64_t{1} << 61;

// Splits a list at its commas, and removes the blanks around each item.
std::vector<std::string> items_of(const std::string& list) {
  std::vector<std::string> items;
  std::istringstream in(list);
  for (std::string item; std::getline(in >> std::ws, item, ',');)
    items.push_back(item.substr(0, item.find_last_not_of(" \t") + 1));
  return items;
}

std::vector<std::string> parameters_named(const http::Request& request, const char* name) {
  std::vector<std::string> values;
  for (const auto& [key, value] : request.query)
    if (key == name) values.push_back(value);
  return values;
}

Result<UtcMicros> time_in_zone(const std::string& text, const TimeZone& zone) {
  const bool is_number = text.find_first_not_of("0123456789") == std::string::npos;
  const std::optional<UtcMicros> time = is_number ? std::nullopt : TimeParser(zone).parse(text);
  return time ? *time : parse_time_argument(text);
}

// Returns the range of time that a request asks for. An end that the request leaves open is that of
// the stored readings if `narrow` is set, and else far away.
Result<query::Reader::Span> range_of(query::Reader& reader, const http::Request& request,
                                     const std::optional<query::View>& view, bool narrow,
                                     const TimeZone& zone) {
  const auto from = request.parameter("from"), to = request.parameter("to");
  query::Reader::Span range{-kFarthest, kFarthest};
  if (narrow && (!from || !to)) {
    // Only all rows of a view tell its span, so a range that has a start ends now.
    DUNLIN_ASSIGN(const auto all, !view  ? reader.span_of(*request.parameter("stream"))
                                  : from ? Result(std::optional<query::Reader::Span>())
                                         : span_of_view(reader, *view));
    range = all.value_or(query::Reader::Span{0, from ? utc_now() : 0});
  }
  if (from) {
    DUNLIN_ASSIGN(range.first, time_in_zone(*from, zone));
  }
  if (to) {
    DUNLIN_ASSIGN(range.last, time_in_zone(*to, zone));
  }
  if (std::min(range.first, range.last) < -kFarthest ||
      std::max(range.first, range.last) > kFarthest)
    return {Errc::invalid_argument, "from or to is too far from 1970"};
  return range;
}

// Returns a bucket length in microseconds that divides `range` into at most `points` buckets.
Result<std::int64_t> bucket_for(const std::string& points, const query::Reader::Span& range) {
  constexpr std::int64_t kPointsMax = 10'000;
  const std::int64_t count = std::strtoll(points.c_str(), nullptr, 10);
  if (count < 2 || count > kPointsMax)
    return {Errc::invalid_argument, "points must be a number from 2 to 10000"};
  // Buckets begin at multiples of their length, so the range may overlap one extra bucket.
  const std::int64_t micros = std::max<std::int64_t>(range.last - range.first, 0) / (count - 1) + 1;
  // Round buckets above an hour up to whole hours, so that the hourly rollups can answer.
  const std::int64_t unit = micros > kSummaryMicros ? kSummaryMicros : 1000;
  return std::min((micros + unit - 1) / unit * unit, kFarthest);
}

// Makes `question` ask for the named values. Returns the indices of the columns that the answer
// has.
Result<std::vector<std::size_t>> ask_for(const std::vector<std::string>& values,
                                         SeriesRequest& question) {
  using Of = query::SeriesColumn;
  constexpr std::size_t kValuesMax = 32;
  if (values.empty() || values.size() > kValuesMax)
    return {Errc::invalid_argument, "values names from 1 to 32 aggregates, such as count,mean"};
  std::vector<std::size_t> columns{Of::time, Of::node, Of::name, Of::field};
  for (const std::string& name : values) {
    columns.push_back(Of::values + question.aggregates.size());
    DUNLIN_ASSIGN(question.aggregates.emplace_back(), query::parse_aggregate(name));
  }
  columns.push_back(Of::tags);
  if (question.has_auto()) columns.push_back(Of::values + values.size());
  return columns;
}

Result<SeriesRequest> question_of(query::Reader& reader, const http::Request& request,
                                  const std::optional<query::View>& view) {
  const auto bucket = request.parameter("bucket"), points = request.parameter("points");
  SeriesRequest question{{.nodes = parameters_named(request, "node"),
                          .names = parameters_named(request, "device"),
                          .where = api::tag_conditions_of(request)},
                         request.parameter("stream").value_or("")};
  if (question.stream.empty() || (bucket && points))
    return {Errc::invalid_argument, "name a stream; give bucket or points, not both"};
  if (const std::string fields = request.parameter("fields").value_or("*"); fields != "*") {
    question.fields = items_of(fields);
    if (question.fields.empty()) return {Errc::invalid_argument, "fields names no field"};
  }
  for (const std::string& list : parameters_named(request, "group_by")) {
    if (!question.group_by) question.group_by.emplace();
    std::ranges::move(items_of(list), std::back_inserter(*question.group_by));
  }
  const std::string by_device = request.parameter("by_device").value_or("false");
  if (by_device != "true" && by_device != "false")
    return {Errc::invalid_argument, "by_device is true or false"};
  question.by_device = by_device == "true";
  if (const auto fill = request.parameter("fill")) {
    DUNLIN_ASSIGN(question.fill, query::parse_fill(*fill));
  }
  if (const auto hold = request.parameter("hold")) {
    DUNLIN_ASSIGN(question.hold, query::parse_length(*hold));
  }
  std::optional<TimeZone> zone;
  DUNLIN_ASSIGN(const std::string own,
                view ? view->zone : query::own_zone(reader, question.stream));
  if (const auto name = request.parameter("timezone"); name || !own.empty()) {
    const Result<TimeZone> named = TimeZone::from(name.value_or(own));
    if (!named.ok()) return {Errc::invalid_argument, named.error().context};
    zone = *named;
  }
  DUNLIN_ASSIGN(const query::Reader::Span range,
                range_of(reader, request, view, points.has_value(), zone.value_or(TimeZone())));
  if (bucket == "all") {
    if (question.fill != SeriesRequest::Fill::none || request.parameter("values") == "changes")
      return {Errc::invalid_argument, "a fill and changes need a bucket such as '1d', not 'all'"};
    question.local = zone;  // for the periods of a formula
    if (request.parameter("from")) question.time_min = range.first;
    if (request.parameter("to")) question.time_max = range.last;
    return question;
  }
  DUNLIN_ASSIGN(const std::int64_t fitting, points ? bucket_for(*points, range) : std::int64_t{0});
  DUNLIN_TRY(question.set_buckets(
      points ? std::to_string(fitting / 1000) + "ms" : bucket.value_or("1h"), zone));
  // The buckets at both ends count as a whole.
  question.time_min = question.start_of(range.first);
  question.time_max = question.bucket_at(range.last).last;
  return question;
}

// Returns the types of the answer's columns. An aggregate has one if all fields agree on it.
query::ColumnTypes types_of(query::Reader& reader, const SeriesRequest& question,
                            const std::string& zone) {
  query::ColumnTypes types{{"time", "", zone}, {"text"}, {"text"}, {"text"}};
  const auto describe = [&](series::Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const series::ChosenFields fields,
                  query::choose_fields(context, question.stream, question.fields));
    std::ranges::copy(query::aggregate_types_of(context, fields, question.aggregates),
                      std::back_inserter(types));
    return {};
  };
  // If the stream or a field is unknown, the question itself says so.
  if (!reader.scan(query::QueryLimits().time_max, describe).ok())
    types.resize(4 + question.aggregates.size());
  types.resize(types.size() + (question.has_auto() ? 2 : 1), {"text"});
  return types;
}

class SeriesAnswer {
 public:
  SeriesAnswer(query::Reader& reader, std::vector<std::size_t> columns, ResultStream& out,
               std::size_t rows_in_memory)
      : reader_(reader), columns_(std::move(columns)), out_(out), rows_in_memory_(rows_in_memory) {}

  // Sends the rows for a request. If they do not fit into memory, sends each half of its time.
  Result<void> send(const SeriesRequest& question) {
    Result<query::Table> table = reader_.series(question, {.rows_max = rows_in_memory_});
    if (table.ok() && !table->truncated) return send_rows(*table);
    if (!table.ok() && table.error().code != Errc::too_large) return table.error();
    table = Error{Errc::too_large,
                  std::string("the answer is too large; select fewer series or a shorter time") +
                      (question.fill == SeriesRequest::Fill::none ? "" : ", or ask without fill")};
    // How long the last value holds depends on whether the range has an end.
    const bool is_open = question.asks_for_all_time();
    if (question.bucket == 0 || question.fill != SeriesRequest::Fill::none ||
        (is_open && std::ranges::any_of(question.aggregates, &query::Aggregate::holds)) ||
        question.time_max <= question.bucket_at(question.time_min).last)
      return table.error();
    DUNLIN_ASSIGN(const UtcMicros middle, middle_of(question));
    SeriesRequest half = question;
    half.part_of_all_time = is_open;
    half.time_max = middle - 1;
    DUNLIN_TRY(send(half));
    half.time_min = middle;
    half.time_max = question.time_max;
    return send(half);
  }

  Result<void> send(const query::View& view, const SeriesRequest& question) {
    DUNLIN_ASSIGN(query::Table table, series_of_view(reader_, view, question));
    return send_rows(table);
  }

 private:
  // Returns the start of a bucket that divides a range of several buckets. Prefers the middle of
  // the stored readings, because the range may be open.
  Result<UtcMicros> middle_of(const SeriesRequest& question) {
    DUNLIN_ASSIGN(const auto stored, reader_.span_of(question.stream));
    UtcMicros first = question.time_min, last = question.time_max;
    if (stored &&
        std::min(last, stored->last) - std::max(first, stored->first) >= question.bucket) {
      first = std::max(first, stored->first);
      last = std::min(last, stored->last);
    }
    // Each step may repeat a slow query to an output, so do not search the ages before 1970.
    if (first < 0 && last >= question.bucket) first = 0;
    return std::max(question.start_of(first + (last - first) / 2),
                    question.bucket_at(first).last + 1);
  }

  Result<void> send_rows(query::Table& table) {
    const auto key = [](const SqlValues& row) { return std::tie(row[0], row[2], row[1]); };
    if (!std::ranges::is_sorted(table.rows, {}, key)) std::ranges::stable_sort(table.rows, {}, key);
    std::vector<query::ValueView> cells(columns_.size());
    for (const SqlValues& row : table.rows) {
      for (std::size_t i = 0; i < cells.size(); ++i) cells[i] = query::view_of(row[columns_[i]]);
      DUNLIN_TRY(out_.rows().add(cells));
    }
    return {};
  }

  query::Reader& reader_;
  const std::vector<std::size_t> columns_;
  ResultStream& out_;
  const std::size_t rows_in_memory_;
};

// Returns a request that selects the same devices by their present ids: without the parameters
// `label`, and with the successor of a replaced board, which a saved panel may still name.
Result<http::Request> with_present_nodes(http::Request request, query::Reader& reader) {
  const std::vector<std::string> labels = api::parameter_values(request, "label");
  std::vector<std::string> nodes = api::parameter_values(request, "node");
  if (labels.empty() && nodes.empty()) return request;
  series::DeviceLabels chosen;
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, [&](series::Snapshot& context) {
    for (std::string& node : nodes) {
      const Result<NodeId> id = NodeId::from_string(node);
      if (id.ok() && !context.catalog->logs_of(*id).empty())
        node = context.catalog->logs_of(*id).front().node;
    }
    if (!labels.empty()) chosen = context.labels->only({labels.begin(), labels.end()});
    return Result<void>();
  }));
  if (!labels.empty()) {
    const std::vector<std::string> named = std::exchange(nodes, {});
    for (const auto& [node, own] : chosen.by_node) {
      if (named.empty() || std::ranges::count(named, node) > 0) nodes.push_back(node);
    }
    // No parameter would select all devices, and no device has this id.
    if (nodes.empty()) nodes.push_back(NodeId().to_string());
  }
  request.query.erase("node");
  for (const std::string& node : nodes) request.query.emplace("node", node);
  return request;
}

}  // namespace

http::Response answer_series(api::Queries& queries, const http::Request& request) {
  return queries.stream(request, api::QueryPool::Kind::chart,
                        [asked = http::Request{.query = request.query}](
                            query::Reader& reader, ResultStream& out) -> Result<void> {
                          DUNLIN_ASSIGN(const http::Request selecting,
                                        with_present_nodes(asked, reader));
                          return send_series(selecting, reader, out);
                        });
}

Result<void> send_series(const http::Request& request, query::Reader& reader, ResultStream& out,
                         std::size_t rows_in_memory) {
  DUNLIN_ASSIGN(const auto view, find_view(reader, request.parameter("stream").value_or("")));
  DUNLIN_ASSIGN(SeriesRequest question, question_of(reader, request, view));
  if (request.parameter("values") == "changes") {
    if (view || question.group_by)
      return {Errc::invalid_argument, "a view or a group has no list of changes"};
    return send_changes(reader, question, out.rows());
  }
  std::vector<std::string> names =
      items_of(request.parameter("values").value_or("count,mean,min,max"));
  DUNLIN_ASSIGN(const std::vector<std::size_t> columns, ask_for(names, question));
  names.insert(names.begin(), {"time", "node", "device", "field"});
  names.emplace_back("tags");
  if (question.has_auto()) names.emplace_back("aggregate");
  out.rows().describe(types_of(reader, question, request.parameter("timezone").value_or("")));
  out.rows().begin(names);
  SeriesAnswer answer(reader, columns, out, rows_in_memory);
  return view ? answer.send(*view, question) : answer.send(question);
}

}  // namespace dunlin::gateway
