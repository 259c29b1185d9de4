#include "common/query/sql/series_table.h"

#include <algorithm>
#include <bit>

#include "common/query/bucket_scan.h"
#include "common/query/sql/constraints.h"
#include "common/query/sql/table_function.h"

namespace dunlin::query {

namespace {

enum SeriesColumn : int {
  kBucketTime,
  kSeriesNode,
  kSeriesName,
  kSeriesField,
  kCount,
  kMean,
  kMin,
  kMax,
  kSum,
  kFirst,
  kLast,
  kSeriesTags,
  kStreamArgument,  // SQLite passes a function's arguments as hidden columns
  kFieldsArgument,
  kBucketArgument,
  kFirstOption,
  // There are five kinds of options, so a sixth one is always refused.
  kSeriesDevice = kFirstOption + 6,
  kFirstComputed,  // the columns of kComputedColumns follow
  kSeriesValue = kFirstComputed + 6,
};
constexpr const char* kComputedColumns[] = {"increase", "rate",      "time_mean",
                                            "integral", "durations", "median"};
constexpr const char* kSeriesDeclaration =
    "CREATE TABLE x(time INTEGER, node TEXT, name TEXT, field TEXT, count INTEGER, mean REAL,"
    " min REAL, max REAL, sum REAL, first, last, tags TEXT,"
    " stream HIDDEN, fields HIDDEN, bucket HIDDEN, fill HIDDEN, option_2 HIDDEN, option_3 HIDDEN,"
    " option_4 HIDDEN, option_5 HIDDEN, option_6 HIDDEN, device TEXT HIDDEN,"
    " increase REAL HIDDEN, rate REAL HIDDEN, time_mean REAL HIDDEN, integral REAL HIDDEN,"
    " durations TEXT HIDDEN, median REAL HIDDEN, value HIDDEN)";

struct SeriesLine {
  std::int64_t time = 0;
  const Catalog::Log* log = nullptr;  // identifies the device; null in a group that spans devices
  std::shared_ptr<const std::string> tags;
  std::string_view field;  // the field's name; points into the Catalog
  Totals totals = {};
  // The request's `aggregates`, and then the first and the last value if it has `ends`.
  std::vector<Value> values = {};
  bool ends = false;
  int computed = 0;  // has a bit for each column from kFirstComputed on that `values` has

  Value column(int number) const {
    if (number >= kCount && number <= kSum)
      return value_of(totals, static_cast<Aggregate::Kind>(number - kCount));
    if (number >= kFirstComputed) {
      const int bit = 1 << (number - kFirstComputed);
      const int index = std::popcount(static_cast<unsigned>(computed & (bit - 1)));
      return (computed & bit) == 0 ? Value() : values[static_cast<std::size_t>(index)];
    }
    switch (number) {
      case kBucketTime:
        return time;
      case kSeriesNode:
        return log == nullptr ? Value() : log->node;
      case kSeriesName:
      case kSeriesDevice:
        return log == nullptr ? Value() : log->name;
      case kSeriesField:
        return std::string(field);
      case kFirst:
        return ends ? values[values.size() - 2] : Value();
      case kLast:
        return ends ? values.back() : Value();
      case kSeriesTags:
        return *tags;
      default:  // the function's hidden argument columns read as NULL
        return {};
    }
  }
};

// Adds the rows of one field of the scan's current series.
Result<void> add_lines(const SeriesRequest& request, const BucketScan& scan,
                       const SeriesValues& series, std::size_t field, const SeriesLine& blank,
                       std::size_t lines_max, std::vector<SeriesLine>& out) {
  for (const auto& [start, index] : series.buckets) {
    const std::size_t at = index + field;
    if (!scan.has_row(at)) continue;
    if (out.size() == lines_max) {
      const std::string many =
          lines_max == kSeriesLinesMax ? "a million" : std::to_string(lines_max);
      return {Errc::too_large, "the result has more than " + many + " lines; use a longer bucket"};
    }
    SeriesLine& line = out.emplace_back(blank);
    line.time = request.bucket > 0 ? start : series.first_time;
    if (at < series.totals.size()) line.totals = series.totals[at];
    line.values.reserve(request.aggregates.size() + (request.ends ? 2 : 0));
    for (const Aggregate& aggregate : request.aggregates)
      line.values.push_back(scan.value(aggregate, at));
    if (!request.ends) continue;
    line.values.push_back(series.first[at].value);
    line.values.push_back(series.last[at].value);
  }
  return {};
}

Result<std::vector<SeriesLine>> series_lines(SamplesContext& context, SeriesRequest request,
                                             std::size_t lines_max, int computed = 0) {
  DUNLIN_ASSIGN(const ChosenFields fields,
                choose_fields(*context.catalog, request.stream, request.fields));
  DUNLIN_TRY(resolve_tags(request, *fields.stream));
  BucketScan scan(context, request, fields);
  std::vector<SeriesLine> lines;
  while (true) {
    DUNLIN_ASSIGN(SeriesValues* const series, scan.next());
    if (series == nullptr) break;
    SeriesLine blank{.log = series->log,
                     .tags = std::make_shared<std::string>(std::move(series->tags)),
                     .field = {},
                     .ends = request.ends,
                     .computed = computed};
    for (std::size_t i = 0; i < fields.columns.size(); ++i) {
      blank.field = fields.stream->columns[fields.columns[i]].name;
      DUNLIN_TRY(add_lines(request, scan, *series, i, blank, lines_max, lines));
    }
  }
  std::ranges::stable_sort(lines, {}, [](const SeriesLine& line) {
    return std::tuple(line.time, line.log == nullptr ? "" : std::string_view(line.log->node),
                      std::string_view(*line.tags));
  });
  return lines;
}

// ---- The function ----

// Parses the arguments and WHERE constraints of series(). Returns nothing if no row can match.
Result<std::optional<SeriesRequest>> query_of(const char* plan, sqlite3_value** values) {
  SeriesRequest query;
  bool possible = true;
  std::optional<std::string> node, name;
  std::string bucket;
  std::vector<std::string> options;
  for (; *plan != 0; plan += 2, ++values) {
    const int column = plan[0] - 'A';
    if (column == kBucketTime) {
      possible = narrow(query.time_min, query.time_max, plan[1], *values) && possible;
    } else if (column == kSeriesNode || column == kSeriesName || column == kSeriesDevice) {
      possible = equal_text(column == kSeriesNode ? node : name, *values) && possible;
    } else if (column == kFieldsArgument) {
      query.fields = field_names(text_of(*values));
    } else if (column >= kFirstOption) {
      options.push_back(text_of(*values));
    } else {
      (column == kStreamArgument ? query.stream : bucket) = text_of(*values);
    }
  }
  DUNLIN_TRY(read_arguments(bucket, options, query));
  if (node) query.nodes = {*node};
  if (name) query.names = {*name};
  query.by_device = node || name;  // SQLite tests the condition again, so the rows need the device
  if (!possible || !select_buckets(query)) return {std::nullopt};
  return {std::move(query)};
}

struct SeriesFunction {
  using Line = SeriesLine;
  static constexpr const char* kName = "series";
  static constexpr const char* kDeclaration = kSeriesDeclaration;
  static constexpr CallShape kShape{.usage = "use series(stream, fields, bucket [, options])",
                                    .first_argument = kStreamArgument,
                                    .arguments_needed = 3,
                                    .node = kSeriesNode,
                                    .name = kSeriesName,
                                    .device = kSeriesDevice,
                                    .time = kBucketTime,
                                    .after_arguments = kSeriesDevice};

  static Result<std::vector<Line>> lines(SamplesContext& context, int used, const char* plan,
                                         sqlite3_value** values) {
    DUNLIN_ASSIGN(std::optional<SeriesRequest> query, query_of(plan, values));
    if (!query) return std::vector<Line>();
    const int computed = used >> kFirstComputed;
    const std::vector<Aggregate> named = std::exchange(query->aggregates, {});
    if (!named.empty() && computed == 0) {
      return {Errc::invalid_argument,
              "series() shows the aggregate of its arguments in the column value; select it"};
    }
    for (std::size_t i = 0; i < std::size(kComputedColumns); ++i) {
      if ((computed >> i & 1) != 0)
        query->aggregates.push_back(*parse_aggregate(kComputedColumns[i]));
    }
    if ((used >> kSeriesValue & 1) != 0)
      query->aggregates.push_back(named.empty() ? Aggregate() : named[0]);
    query->ends = (used >> kFirst & 3) != 0;
    query->totals = (used >> kCount & 31) != 0 || computed == 0;
    return series_lines(context, *query, kSeriesLinesMax, computed);
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    std::visit(out, line.column(column));
  }
};

}  // namespace

Result<Table> series_table(SamplesContext& context, const SeriesRequest& request,
                           std::size_t rows_max) {
  DUNLIN_ASSIGN(const std::vector<SeriesLine> lines,
                series_lines(context, request, std::min(rows_max, kSeriesLinesMax)));
  Table table{{"time", "node", "name", "field", "count", "mean", "min", "max", "sum", "first",
               "last", "tags"},
              {}};
  table.columns.resize(table.columns.size() + request.aggregates.size(), "value");
  for (const SeriesLine& line : lines) {
    std::vector<Value>& row = table.rows.emplace_back();
    row.reserve(table.columns.size());
    for (int column = 0; column <= kSeriesTags; ++column) row.push_back(line.column(column));
    row.insert(row.end(), line.values.begin(),
               line.values.begin() + std::ssize(request.aggregates));
  }
  return table;
}

Result<void> register_series(SamplesContext& context) {
  return register_function<SeriesFunction>(context);
}

}  // namespace dunlin::query
