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
  kStreamArgument,  // SQLite passes a function's arguments as hidden columns
  kFieldsArgument,
  kBucketArgument,
  kFillArgument,
};
constexpr const char* kSeriesDeclaration =
    "CREATE TABLE x(time INTEGER, node TEXT, name TEXT, field TEXT, count INTEGER, mean REAL,"
    " min REAL, max REAL, sum REAL, first, last,"
    " stream HIDDEN, fields HIDDEN, bucket HIDDEN, fill HIDDEN)";

// ---- The function ----

Result<void> read_argument(int column, const std::string& text, SeriesQuery& query) {
  if (column == kStreamArgument) {
    query.stream = text;
  } else if (column == kBucketArgument) {
    if (text.empty()) return {};
    DUNLIN_ASSIGN(query.bucket, bucket_length(text));
  } else if (column == kFillArgument) {
    if (text != "null" && text != "previous")
      return {Errc::invalid_argument, "fill must be 'null' or 'previous', not '" + text + "'"};
    query.fill = text == "null" ? SeriesQuery::Fill::null : SeriesQuery::Fill::previous;
  } else {
    query.fields = field_names(text);
  }
  return {};
}

// Parses the arguments and WHERE constraints of series(). Returns nothing if no row can match.
Result<std::optional<SeriesQuery>> query_of(const char* plan, sqlite3_value** values) {
  SeriesQuery query;
  bool possible = true;
  std::int64_t low = ScanFilter::kLowest, high = ScanFilter::kHighest;
  for (; *plan != 0; plan += 2, ++values) {
    const int column = plan[0] - 'A';
    if (column >= kStreamArgument) {
      DUNLIN_TRY(read_argument(column, text_of(*values), query));
    } else if (column == kBucketTime) {
      possible = narrow(low, high, plan[1], *values) && possible;
    } else {
      possible = equal_text(column == kSeriesNode ? query.node : query.name, *values) && possible;
    }
  }
  if (!possible) return {std::nullopt};
  query.time_min = low;
  query.time_max = high;
  if (query.bucket == 0) return {std::move(query)};
  // A time range selects whole buckets, so read the readings of every bucket that begins in the
  // range.
  if (low != ScanFilter::kLowest) {
    const std::int64_t start = query.start_of(low);
    if (start != low && __builtin_add_overflow(start, query.bucket, &query.time_min))
      return {std::nullopt};
  }
  if (high != ScanFilter::kHighest &&
      __builtin_add_overflow(query.start_of(high), query.bucket - 1, &query.time_max))
    query.time_max = ScanFilter::kHighest;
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
                                    .time = kBucketTime};

  static Result<std::vector<Line>> lines(SamplesContext& context, int used, const char* plan,
                                         sqlite3_value** values) {
    DUNLIN_ASSIGN(std::optional<SeriesQuery> query, query_of(plan, values));
    if (!query) return std::vector<Line>();
    query->ends = (used >> kFirst & 3) != 0;
    return series_lines(context, *query);
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    const Aggregate& values = line.values;
    const auto number_or_null = [&](double value) {
      if (values.numbers > 0) out(value);
    };
    switch (column) {
      case kBucketTime:
        return out(line.time);
      case kSeriesNode:
        return out(line.log->node);
      case kSeriesName:
        return out(line.log->name);
      case kSeriesField:
        return out(std::string(line.field));
      case kCount:
        return out(static_cast<std::int64_t>(values.count));
      case kMean:
        return number_or_null(values.sum.value() / static_cast<double>(values.numbers));
      case kMin:
        return number_or_null(values.min);
      case kMax:
        return number_or_null(values.max);
      case kSum:
        return number_or_null(values.sum.value());
      case kFirst:
        return std::visit(out, values.first);
      case kLast:
        return std::visit(out, values.last);
      default:  // the function's hidden argument columns read as NULL
        return;
    }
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

Result<void> register_series(SamplesContext& context) {
  return register_function<SeriesFunction>(context);
}

}  // namespace dunlin::query
