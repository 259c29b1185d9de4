#include "common/query/series_table.h"

#include <algorithm>
#include <cstring>

#include "common/base/units.h"
#include "common/query/constraints.h"
#include "common/query/series.h"
#include "common/query/table_function.h"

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
  kFillArgument,
  kSeriesDevice,
};
constexpr const char* kSeriesDeclaration =
    "CREATE TABLE x(time INTEGER, node TEXT, name TEXT, field TEXT, count INTEGER, mean REAL,"
    " min REAL, max REAL, sum REAL, first, last, tags TEXT,"
    " stream HIDDEN, fields HIDDEN, bucket HIDDEN, fill HIDDEN, device TEXT HIDDEN)";

struct SeriesLine {
  std::int64_t time = 0;
  const Catalog::Log* log = nullptr;  // identifies the device; null in a group that spans devices
  std::shared_ptr<const std::string> tags;
  std::string_view field;  // the field's name; points into the Catalog
  Totals totals = {};
  std::shared_ptr<const std::pair<Value, Value>> ends = {};  // first and last; may be null

  Value column(int number) const {
    const auto number_or_null = [this](double value) {
      return totals.numbers > 0 ? Value(value) : Value();
    };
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
      case kCount:
        return static_cast<std::int64_t>(totals.count);
      case kMean:
        return number_or_null(totals.sum.value() / static_cast<double>(totals.numbers));
      case kMin:
        return number_or_null(totals.min);
      case kMax:
        return number_or_null(totals.max);
      case kSum:
        return number_or_null(totals.sum.value());
      case kFirst:
        return ends == nullptr ? Value() : ends->first;
      case kLast:
        return ends == nullptr ? Value() : ends->second;
      case kSeriesTags:
        return *tags;
      default:  // the function's hidden argument columns read as NULL
        return {};
    }
  }
};

// Adds the rows of one field of a series, and fills the gaps between them.
Result<void> add_lines(const SeriesRequest& request, SeriesValues& series, std::size_t field,
                       SeriesLine line, std::size_t lines_max, std::vector<SeriesLine>& out) {
  const auto add = [&]() -> Result<void> {
    if (out.size() == lines_max) {
      const std::string many =
          lines_max == kSeriesLinesMax ? "a million" : std::to_string(lines_max);
      return {Errc::too_large, "the result has more than " + many + " lines; use a longer bucket"};
    }
    out.push_back(line);
    return {};
  };
  const bool fills = request.bucket > 0 && request.fill != SeriesRequest::Fill::none;
  for (const auto& [start, index] : series.buckets) {
    const std::size_t at = index + field;
    if (series.totals[at].count == 0) continue;
    if (fills && std::exchange(line.totals, {}).count > 0) {
      line.ends = request.fill == SeriesRequest::Fill::previous
                      ? std::make_shared<std::pair<Value, Value>>(Value(), line.ends->second)
                      : nullptr;
      while ((line.time += request.bucket) < start) DUNLIN_TRY(add());
    }
    line.time = request.bucket > 0 ? start : series.first_time;
    line.totals = series.totals[at];
    if (request.ends) {
      line.ends = std::make_shared<std::pair<Value, Value>>(std::move(series.first[at].value),
                                                            std::move(series.last[at].value));
    }
    DUNLIN_TRY(add());
  }
  return {};
}

Result<std::vector<SeriesLine>> series_lines(SamplesContext& context, SeriesRequest request,
                                             std::size_t lines_max) {
  request.ends = request.ends || request.fill == SeriesRequest::Fill::previous;
  DUNLIN_ASSIGN(const ChosenFields fields,
                choose_fields(*context.catalog, request.stream, request.fields));
  SeriesScan scan(context, request, fields, SeriesScan::Wanted::buckets);
  std::vector<SeriesLine> lines;
  while (true) {
    DUNLIN_ASSIGN(SeriesValues* const series, scan.next());
    if (series == nullptr) break;
    SeriesLine line{0, series->log, std::make_shared<std::string>(std::move(series->tags)), {}};
    for (std::size_t i = 0; i < fields.columns.size(); ++i) {
      line.field = fields.stream->columns[fields.columns[i]].name;
      DUNLIN_TRY(add_lines(request, *series, i, line, lines_max, lines));
    }
  }
  std::ranges::stable_sort(lines, {}, [](const SeriesLine& line) {
    return std::tuple(line.time, line.log == nullptr ? "" : std::string_view(line.log->node),
                      std::string_view(*line.tags));
  });
  return lines;
}

// ---- The function ----

Result<void> read_argument(int column, const std::string& text, SeriesRequest& query) {
  if (column == kStreamArgument) {
    query.stream = text;
  } else if (column == kBucketArgument) {
    if (text.empty()) return {};
    DUNLIN_ASSIGN(query.bucket, bucket_length(text));
  } else if (column == kFillArgument) {
    if (text != "null" && text != "previous")
      return {Errc::invalid_argument, "fill must be 'null' or 'previous', not '" + text + "'"};
    query.fill = text == "null" ? SeriesRequest::Fill::null : SeriesRequest::Fill::previous;
  } else {
    query.fields = field_names(text);
  }
  return {};
}

// Parses the arguments and WHERE constraints of series(). Returns nothing if no row can match.
Result<std::optional<SeriesRequest>> query_of(const char* plan, sqlite3_value** values) {
  SeriesRequest query;
  bool possible = true;
  std::optional<std::string> node, name;
  for (; *plan != 0; plan += 2, ++values) {
    const int column = plan[0] - 'A';
    if (column == kBucketTime) {
      possible = narrow(query.time_min, query.time_max, plan[1], *values) && possible;
    } else if (column == kSeriesNode || column == kSeriesName || column == kSeriesDevice) {
      possible = equal_text(column == kSeriesNode ? node : name, *values) && possible;
    } else {
      DUNLIN_TRY(read_argument(column, text_of(*values), query));
    }
  }
  if (node) query.nodes = {*node};
  if (name) query.names = {*name};
  if (!possible || !select_buckets(query)) return {std::nullopt};
  return {std::move(query)};
}

struct SeriesFunction {
  using Line = SeriesLine;
  static constexpr const char* kName = "series";
  static constexpr const char* kDeclaration = kSeriesDeclaration;
  static constexpr CallShape kShape{.usage = "use series(stream, fields, bucket [, fill])",
                                    .first_argument = kStreamArgument,
                                    .arguments_needed = 3,
                                    .node = kSeriesNode,
                                    .name = kSeriesName,
                                    .device = kSeriesDevice,
                                    .time = kBucketTime};

  static Result<std::vector<Line>> lines(SamplesContext& context, int used, const char* plan,
                                         sqlite3_value** values) {
    DUNLIN_ASSIGN(std::optional<SeriesRequest> query, query_of(plan, values));
    if (!query) return std::vector<Line>();
    query->ends = (used >> kFirst & 3) != 0;
    return series_lines(context, *query, kSeriesLinesMax);
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    std::visit(out, line.column(column));
  }
};

}  // namespace

Result<std::int64_t> bucket_length(std::string_view text) {
  // Limit the length, so that adding it to a timestamp does not overflow.
  const Result<Duration> length = parse_duration(text, Duration(1LL << 61));
  if (length.ok() && length->count() % 1000 != 0)
    return {Errc::invalid_argument, "a bucket is a whole number of milliseconds"};
  if (length.ok() && length->count() > 0) return length->count();
  return {Errc::invalid_argument,
          "'" + std::string(text) + "' is not a duration such as '15m' or '1h'"};
}

Result<Table> series_table(SamplesContext& context, const SeriesRequest& request,
                           std::size_t rows_max) {
  // A misspelt tag would match nothing, or put all sensors into one group.
  std::vector<std::string> tags = request.group_by.value_or(std::vector<std::string>());
  for (const TagCondition& condition : request.where) tags.push_back(condition.key);
  DUNLIN_ASSIGN(const ChosenFields all, choose_fields(*context.catalog, request.stream, {}));
  for (const std::string& tag : tags) {
    const auto column = std::ranges::find(all.stream->columns, tag, &Catalog::Column::name);
    if (column == all.stream->columns.end() || !column->is_tag) {
      return Error{Errc::invalid_argument,
                   "the stream '" + request.stream + "' has no tag '" + tag + "'", kNoSuchStream};
    }
  }
  DUNLIN_ASSIGN(const std::vector<SeriesLine> lines,
                series_lines(context, request, std::min(rows_max, kSeriesLinesMax)));
  Table table{{"time", "node", "name", "field", "count", "mean", "min", "max", "sum", "first",
               "last", "tags"},
              {}};
  for (const SeriesLine& line : lines) {
    std::vector<Value>& row = table.rows.emplace_back();
    row.reserve(table.columns.size());
    for (int column = 0; column <= kSeriesTags; ++column) row.push_back(line.column(column));
  }
  return table;
}

Result<void> register_series(SamplesContext& context) {
  return register_function<SeriesFunction>(context);
}

}  // namespace dunlin::query
