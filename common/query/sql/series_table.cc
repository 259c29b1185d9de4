#include "common/query/sql/series_table.h"

#include <algorithm>
#include <bit>

#include "common/query/aggregate_scan.h"
#include "common/query/sql/constraints.h"
#include "common/query/sql/table_function.h"

namespace dunlin::query {

namespace {

enum SeriesFunctionColumn : int {
  kBucketTime,
  kSeriesNode,
  kSeriesName,
  kSeriesField,
  kFirstShown,  // the columns of kShownAggregates
  kSeriesTags = kFirstShown + 7,
  kStreamArgument,  // SQLite passes a function's arguments as hidden columns
  kFieldsArgument,
  kBucketArgument,
  kFirstOption,
  // There are six kinds of options, so a seventh one is always refused.
  // After the value, a hidden column follows for each other aggregate without an argument.
  kSeriesValue = kFirstOption + 7,
};
constexpr std::string_view kShownAggregates[] = {"count", "mean",  "min", "max",
                                                 "sum",   "first", "last"};

// Returns the aggregates of the columns.
const std::map<int, Aggregate>& aggregate_columns() {
  static const std::map<int, Aggregate> columns = [] {
    std::map<int, Aggregate> all;
    int hidden = kSeriesValue;
    for (const AggregateType& type : aggregate_types()) {
      if (!type.argument.empty()) continue;
      const auto* const shown = std::ranges::find(kShownAggregates, type.name);
      const int column = kFirstShown + static_cast<int>(shown - kShownAggregates);
      all.emplace(column < kSeriesTags ? column : ++hidden, Aggregate{&type});
    }
    return all;
  }();
  return columns;
}

struct SeriesLine {
  std::int64_t time = 0;
  const Catalog::Log* log = nullptr;  // identifies the device; null in a group that spans devices
  std::shared_ptr<const std::string> tags;
  std::string_view field;          // the field's name; points into the Catalog
  std::vector<Value> values = {};  // of the request's `aggregates`
  std::uint64_t computed = 0;      // has a bit for each column that `values` has

  Value column(int number) const {
    if (const std::uint64_t bit = std::uint64_t{1} << number; (computed & bit) != 0)
      return values[static_cast<std::size_t>(std::popcount(computed & (bit - 1)))];
    switch (number) {
      case kBucketTime:
        return time;
      case kSeriesNode:
        return log == nullptr ? Value() : log->node;
      case kSeriesName:
        return log == nullptr ? Value() : log->name;
      case kSeriesField:
        return std::string(field);
      case kSeriesTags:
        return *tags;
      default:  // the function's hidden argument columns read as NULL
        return {};
    }
  }
};

// Sorts lines by time, node and tags. Those of one series follow each other, and have the same
// `tags`.
std::vector<SeriesLine> sorted_lines(std::vector<SeriesLine> lines) {
  std::vector<std::span<SeriesLine>> groups;
  for (auto begin = lines.begin(), end = begin; begin != lines.end(); begin = end) {
    while (end != lines.end() && end->tags == begin->tags) ++end;
    groups.emplace_back(begin, end);
  }
  if (groups.size() < 2) return lines;
  std::ranges::stable_sort(groups, {}, [](std::span<SeriesLine> each) {
    return std::pair(each[0].log == nullptr ? "" : std::string_view(each[0].log->node),
                     std::string_view(*each[0].tags));
  });
  std::vector<std::pair<std::int64_t, SeriesLine*>> order;
  order.reserve(lines.size());
  for (const std::span<SeriesLine> group : groups) {
    for (SeriesLine& line : group) order.emplace_back(line.time, &line);
  }
  std::ranges::stable_sort(order, {}, [](const auto& each) { return each.first; });
  std::vector<SeriesLine> sorted;
  sorted.reserve(lines.size());
  for (const auto& [time, line] : order) sorted.push_back(std::move(*line));
  return sorted;
}

Result<std::vector<SeriesLine>> series_lines(Snapshot& context, SeriesRequest request,
                                             std::size_t lines_max, std::uint64_t computed = 0) {
  DUNLIN_ASSIGN(const ChosenFields fields, choose_fields(context, request.stream, request.fields));
  DUNLIN_TRY(resolve_tags(request, *fields.stream));
  AggregateScan scan(context, request, fields);
  std::vector<SeriesLine> lines;
  while (true) {
    DUNLIN_ASSIGN(const GroupBuckets* const group, scan.next());
    if (group == nullptr) break;
    const auto tags = std::make_shared<const std::string>(group->tags);
    for (const auto& [start, cell] : group->buckets) {
      for (std::size_t i = 0; i < fields.columns.size(); ++i) {
        if (!group->cells[cell + i].has_row) continue;
        std::vector<Value> values;
        values.reserve(request.aggregates.size() + 1);
        for (std::size_t n = 0; n < request.aggregates.size(); ++n)
          values.push_back(scan.value(n, cell + i));
        if (computed == 0 && request.has_auto())
          values.emplace_back(scan.chosen(cell + i).type->name);
        lines.push_back({request.bucket > 0 ? start : group->first_time, group->log, tags,
                         fields.column(i).name, std::move(values), computed});
      }
      if (lines.size() <= lines_max) continue;
      const std::string many =
          lines_max == kSeriesLinesMax ? "a million" : std::to_string(lines_max);
      return {Errc::too_large, "the result has more than " + many + " lines; use a longer bucket"};
    }
  }
  return sorted_lines(std::move(lines));
}

// ---- The function ----

// Parses the arguments and WHERE constraints of series(). Returns nothing if no row can match.
Result<std::optional<SeriesRequest>> query_of(Snapshot& context, const char* plan,
                                              sqlite3_value** values) {
  const Catalog& catalog = *context.catalog;
  SeriesRequest query;
  bool possible = true;
  std::optional<std::string> node, name, tags;
  std::string bucket;
  std::vector<std::string> options;
  for (; *plan != 0; plan += 2, ++values) {
    const int column = plan[0] - 'A';
    if (column == kBucketTime) {
      possible = narrow(query.time_min, query.time_max, plan[1], *values) && possible;
    } else if (column == kSeriesNode || column == kSeriesName) {
      possible = equal_text(column == kSeriesNode ? node : name, *values) && possible;
    } else if (column == kSeriesTags) {
      possible = equal_text(tags, *values) && possible;
    } else if (column == kFieldsArgument) {
      query.fields = field_names(text_of(*values));
    } else if (column >= kFirstOption) {
      options.push_back(text_of(*values));
    } else {
      (column == kStreamArgument ? query.stream : bucket) = text_of(*values);
    }
  }
  DUNLIN_TRY(read_arguments(bucket, options, query));
  DUNLIN_TRY(default_to_own_zone(context, query));
  if (node) query.nodes = {*node};
  if (name) query.names = {*name};
  if (const auto stream = catalog.streams().find(query.stream);
      tags && !query.group_by && stream != catalog.streams().end()) {
    const Result<Tags> wanted = tags_from_json(*tags);
    for (const auto& [key, value] : wanted.ok() ? *wanted : Tags()) {
      const auto& columns = stream->second.columns;
      const auto column = std::ranges::find(columns, key, &Catalog::Column::name);
      if (column != columns.end() && column->is_tag) query.where.push_back({key, {value}});
    }
  }
  query.by_device = node || name;  // SQLite tests the condition again, so the rows need the device
  if (!possible || !select_buckets(query)) return {std::nullopt};
  return {std::move(query)};
}

struct SeriesFunction {
  using Line = SeriesLine;
  static constexpr const char* kName = "series";
  static constexpr CallShape kShape{.usage = "use series(stream, fields, bucket [, options])",
                                    .first_argument = kStreamArgument,
                                    .arguments_needed = 3,
                                    .node = kSeriesNode,
                                    .name = kSeriesName,
                                    .time = kBucketTime,
                                    .after_arguments = kSeriesValue,
                                    .tags = kSeriesTags};

  static std::string declaration() {
    std::string sql =
        "CREATE TABLE x(time INTEGER, node TEXT, device TEXT COLLATE device_name, field TEXT, "
        "count INTEGER, mean REAL,"
        " min REAL, max REAL, sum REAL, first, last, tags TEXT,"
        " stream HIDDEN, fields HIDDEN, bucket HIDDEN, fill HIDDEN, option_2 HIDDEN, option_3 "
        "HIDDEN,"
        " option_4 HIDDEN, option_5 HIDDEN, option_6 HIDDEN, option_7 HIDDEN,"
        " value HIDDEN";
    for (const auto& [column, aggregate] : aggregate_columns()) {
      if (column > kSeriesValue) sql += ", \"" + aggregate.type->name + "\" REAL HIDDEN";
    }
    return sql + ")";
  }

  static Result<std::vector<Line>> lines(Snapshot& context, std::uint64_t used, const char* plan,
                                         sqlite3_value** values) {
    DUNLIN_ASSIGN(std::optional<SeriesRequest> query, query_of(context, plan, values));
    if (!query) return std::vector<Line>();
    const bool has_aggregate = !query->aggregates.empty();
    query->default_to_auto();
    const std::vector<Aggregate> named = std::exchange(query->aggregates, {});
    if (has_aggregate && used >> kSeriesValue == 0) {
      return {Errc::invalid_argument,
              "series() shows the aggregate of its arguments in the column value; select it"};
    }
    std::map<int, Aggregate> columns = aggregate_columns();
    columns.emplace(kSeriesValue, named[0]);
    std::uint64_t computed = 0;
    for (const auto& [column, aggregate] : columns) {
      if ((used >> column & 1) == 0) continue;
      computed |= std::uint64_t{1} << column;
      query->aggregates.push_back(aggregate);
    }
    return series_lines(context, *query, kSeriesLinesMax, computed);
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    std::visit(out, line.column(column));
  }
};

}  // namespace

Result<Table> series_table(Snapshot& context, const SeriesRequest& request, std::size_t rows_max) {
  DUNLIN_ASSIGN(std::vector<SeriesLine> lines,
                series_lines(context, request, std::min(rows_max, kSeriesLinesMax)));
  Table table{{"time", "node", "device", "field", "tags"}, {}};
  for (const Aggregate& aggregate : request.aggregates)
    table.columns.push_back(aggregate.type->name);
  if (request.has_auto()) table.columns.emplace_back("aggregate");
  table.rows.reserve(lines.size());
  for (SeriesLine& line : lines) {
    std::vector<Value>& row = table.rows.emplace_back();
    row.reserve(table.columns.size());
    for (const int column : {kBucketTime, kSeriesNode, kSeriesName, kSeriesField, kSeriesTags})
      row.push_back(line.column(column));
    std::ranges::move(line.values, std::back_inserter(row));
  }
  return table;
}

Result<void> register_series(Snapshot& context) {
  return register_function<SeriesFunction>(context);
}

}  // namespace dunlin::query
