#include "common/query/latest_table.h"

#include <algorithm>
#include <tuple>

#include "common/log/internal_stream.h"
#include "common/query/constraints.h"
#include "common/query/series.h"
#include "common/query/table_function.h"

namespace dunlin::query {

namespace {

enum LatestColumn : int {
  kLatestTime,
  kLatestNode,
  kLatestName,
  kLatestField,
  kLatestValue,
  kLatestStream,
  kLatestTags,
  kLatestStreamArgument,  // SQLite passes a function's arguments as hidden columns
  kLatestFieldsArgument,
  kLatestDevice,
};

struct LatestLine {
  UtcMicros time = 0;
  const Catalog::Log* log = nullptr;
  std::shared_ptr<const std::string> tags;
  const Catalog::Stream* stream = nullptr;
  std::size_t column = 0;
  Value value;
};

Result<void> add_latest(SamplesContext& context, const SeriesRequest& request,
                        std::vector<LatestLine>& out) {
  DUNLIN_ASSIGN(const ChosenFields fields,
                choose_fields(*context.catalog, request.stream, request.fields));
  SeriesScan scan(context, request, fields, SeriesScan::Wanted::latest);
  const std::ptrdiff_t before = std::ssize(out);
  while (true) {
    DUNLIN_ASSIGN(SeriesValues* const series, scan.next());
    if (series == nullptr) break;
    if (out.size() > kSeriesLinesMax)
      return {Errc::too_large, "the result has more than a million lines; name fewer fields"};
    const auto tags = std::make_shared<const std::string>(std::move(series->tags));
    for (std::size_t i = 0; i < series->last.size(); ++i) {
      Point& point = series->last[i];
      if (point.log == nullptr) continue;
      out.push_back(
          {point.time, point.log, tags, fields.stream, fields.columns[i], std::move(point.value)});
    }
  }
  std::ranges::stable_sort(out.begin() + before, out.end(), {}, [](const LatestLine& line) {
    return std::tie(line.log->name, line.log->node, *line.tags);
  });
  return {};
}

// Implements latest('*', fields). Skips the streams that have none of the fields.
Result<void> add_all_latest(SamplesContext& context, const SeriesRequest& request,
                            std::vector<LatestLine>& out) {
  for (const auto& [name, stream] : context.catalog->streams()) {
    if (is_internal_stream(name)) continue;
    SeriesRequest one = request;
    one.stream = name;
    std::erase_if(one.fields, [&columns = stream.columns](const std::string& field) {
      const auto column = std::ranges::find(columns, field, &Catalog::Column::name);
      return column == columns.end() || !column->is_field;
    });
    if (one.fields.empty() == request.fields.empty()) DUNLIN_TRY(add_latest(context, one, out));
  }
  return {};
}

struct LatestFunction {
  using Line = LatestLine;
  static constexpr const char* kName = "latest";
  static constexpr const char* kDeclaration =
      "CREATE TABLE x(time INTEGER, node TEXT, name TEXT, field TEXT, value,"
      " stream TEXT, tags TEXT, streams HIDDEN, fields HIDDEN, device TEXT HIDDEN)";
  static constexpr CallShape kShape{.usage = "use latest(stream [, fields])",
                                    .first_argument = kLatestStreamArgument,
                                    .arguments_needed = 1,
                                    .node = kLatestNode,
                                    .name = kLatestName,
                                    .device = kLatestDevice};

  static Result<std::vector<Line>> lines(SamplesContext& context, int, const char* plan,
                                         sqlite3_value** values) {
    SeriesRequest query;
    std::optional<std::string> node, name;
    std::vector<Line> lines;
    for (; *plan != 0; plan += 2, ++values) {
      const int column = plan[0] - 'A';
      if (column == kLatestStreamArgument) {
        query.stream = text_of(*values);
      } else if (column == kLatestFieldsArgument) {
        query.fields = field_names(text_of(*values));
      } else if (!equal_text(column == kLatestNode ? node : name, *values)) {
        return lines;  // no row can match
      }
    }
    if (node) query.nodes = {*node};
    if (name) query.names = {*name};
    DUNLIN_TRY((query.stream == "*" ? add_all_latest : add_latest)(context, query, lines));
    return lines;
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    switch (column) {
      case kLatestTime:
        return out(line.time);
      case kLatestNode:
        return out(line.log->node);
      case kLatestName:
      case kLatestDevice:
        return out(line.log->name);
      case kLatestField:
        return out(line.stream->columns[line.column].name);
      case kLatestTags:
        return out(*line.tags);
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
