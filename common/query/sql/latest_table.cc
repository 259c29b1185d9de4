#include "common/query/sql/latest_table.h"

#include <algorithm>
#include <tuple>

#include "common/base/time/dated_ahead.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/query/computed.h"
#include "common/query/sql/constraints.h"
#include "common/query/sql/shown_words.h"
#include "common/query/sql/table_function.h"
#include "common/series/corrections/corrector.h"
#include "common/series/warnings/hidden_columns.h"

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
  kLatestFormArgument,
};

struct LatestLine {
  UtcMicros time = 0;
  const Catalog::Log* log = nullptr;
  std::shared_ptr<const std::string> tags;
  const Catalog::Stream* stream = nullptr;
  std::size_t column = 0;
  Value value;
};

// Clocks that are set differ by this much. A client must find the reading that it has just written.
constexpr Duration kClocksDiffer = std::chrono::seconds(2);

Result<void> add_latest(SeriesCursor& cursor, PresentValues present, const ChosenFields& fields,
                        std::vector<LatestLine>& out) {
  const std::ptrdiff_t before = std::ssize(out);
  while (true) {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more) break;
    if (out.size() > kSeriesLinesMax)
      return {Errc::too_large, "the result has more than a million lines; name fewer fields"};
    const Series& series = *cursor.group().front();
    const auto tags = std::make_shared<const std::string>(series.tags);
    DUNLIN_ASSIGN(const std::span<const NearValue> points, present.of(cursor, series));
    for (std::size_t i = 0; i < points.size(); ++i) {
      const Point& point = points[i];
      if (point.exists())
        out.push_back(
            {point.time, point.from.log, tags, fields.stream, fields.columns[i], point.value});
    }
  }
  std::ranges::stable_sort(out.begin() + before, out.end(), {}, [](const LatestLine& line) {
    return std::tie(line.log->name, line.log->node, *line.tags);
  });
  return {};
}

// Returns the requested fields of each stream. '*' skips the streams that have none of the fields.
Result<std::vector<ChosenFields>> requested_streams(Snapshot& context,
                                                    const SeriesRequest& request) {
  const Catalog& catalog = *context.catalog;
  std::vector<ChosenFields> chosen;
  if (request.stream != "*") {
    DUNLIN_ASSIGN(chosen.emplace_back(), choose_fields(catalog, request.stream, request.fields));
    return chosen;
  }
  for (const auto& [name, stream] : catalog.streams()) {
    std::vector<std::string> fields = request.fields;
    warn_of_hidden_columns(context, stream);
    std::erase_if(fields, [&columns = stream.columns](const std::string& field) {
      const auto column = std::ranges::find(columns, field, &Catalog::Column::name);
      return column == columns.end() || !column->is_field;
    });
    if (is_internal_stream(name) || fields.empty() != request.fields.empty()) continue;
    DUNLIN_ASSIGN(chosen.emplace_back(), choose_fields(catalog, name, fields));
  }
  return chosen;
}

Result<std::vector<LatestLine>> latest_of_computed(Snapshot& context, const SeriesRequest& request,
                                                   const ComputedValue& computed) {
  DUNLIN_ASSIGN(const ChosenFields fields, choose_fields(computed.stream, request.fields));
  DUNLIN_ASSIGN(const auto cursor, computed.open(context, request, ComputedValue::Use::latest));
  std::vector<LatestLine> lines;
  while (true) {
    DUNLIN_ASSIGN(const Batch* const batch, cursor->next());
    if (batch == nullptr) return lines;
    const Series& series = cursor->series(batch->series);
    lines.push_back({batch->times[0], series.log, std::make_shared<const std::string>(series.tags),
                     fields.stream, fields.columns[0], batch->fields[0][0].value()});
  }
}

Result<std::vector<LatestLine>> latest_lines(Snapshot& context, const SeriesRequest& request) {
  DUNLIN_ASSIGN(const ComputedValue* const computed, ComputedValues::find(context, request.stream));
  if (computed != nullptr) return latest_of_computed(context, request, *computed);
  DUNLIN_ASSIGN(std::vector<ChosenFields> streams, requested_streams(context, request));
  constexpr std::size_t kCursorsMax = 1000;  // each takes several kilobytes
  std::vector<LatestLine> lines;
  for (std::size_t done = 0; done < streams.size(); done += kCursorsMax) {
    const auto some =
        std::span(streams).subspan(done, std::min(kCursorsMax, streams.size() - done));
    std::deque<SeriesCursor> cursors;
    for (ChosenFields& fields : some) {
      if (request.stored) fields.show_all_as_stored();
      fields.shows_words = [](std::size_t) { return true; };
      cursors.emplace_back(context, request, fields,
                           SeriesCursor::Hints{.order = SeriesCursor::Order::latest});
    }
    DUNLIN_TRY(SeriesCursor::read_together(cursors));
    for (const ChosenFields& fields : some) {
      DUNLIN_TRY(add_latest(cursors.front(), {context, request, fields}, fields, lines));
      cursors.pop_front();
    }
  }
  for (LatestLine& line : lines) {
    const Catalog::Column& column = line.stream->columns[line.column];
    const auto* const word = std::get_if<std::string>(&line.value);
    if (word != nullptr && !request.stored && column.has_numbers && !column.is_tag &&
        !context.words->show(kLatestSource, *word))
      line.value = {};
  }
  return lines;
}

struct LatestFunction {
  using Line = LatestLine;
  static constexpr const char* kName = "latest";
  static std::string declaration() {
    return "CREATE TABLE x(time INTEGER, node TEXT, device TEXT COLLATE device_name, field TEXT, "
           "value,"
           " stream TEXT, tags TEXT, streams HIDDEN, fields HIDDEN, form HIDDEN)";
  }
  static constexpr CallShape kShape{.usage = "use latest(stream [, fields [, 'stored']])",
                                    .first_argument = kLatestStreamArgument,
                                    .arguments_needed = 1,
                                    .node = kLatestNode,
                                    .name = kLatestName};

  static Result<std::vector<Line>> lines(Snapshot& context, std::uint64_t, const char* plan,
                                         sqlite3_value** values) {
    SeriesRequest query;
    std::optional<std::string> node, name;
    for (; *plan != 0; plan += 2, ++values) {
      const int column = plan[0] - 'A';
      if (column == kLatestStreamArgument) {
        query.stream = text_of(*values);
      } else if (column == kLatestFieldsArgument) {
        query.fields = field_names(text_of(*values));
      } else if (column == kLatestFormArgument) {
        query.stored = text_of(*values) == "stored";
        if (!query.stored) return {Errc::invalid_argument, kShape.usage};
      } else if (!equal_text(column == kLatestNode ? node : name, *values)) {
        return std::vector<Line>();  // no row can match
      }
    }
    if (node) query.nodes = {*node};
    if (name) query.names = {*name};
    return latest_lines(context, query);
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    switch (column) {
      case kLatestTime:
        return out(line.time);
      case kLatestNode:
        return out(line.log->node);
      case kLatestName:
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

PresentValues::PresentValues(Snapshot& context, series::Selector selector, ChosenFields fields)
    : context_(context),
      selector_(std::move(selector)),
      fields_(std::move(fields)),
      now_(utc_now()) {}

// Returns the latest time that is not ahead for the readings of a log.
Result<UtcMicros> PresentValues::present_of(const Catalog::Log& log) {
  if (!clocks_.contains(&log)) {
    DUNLIN_ASSIGN(const auto newest,
                  series::Corrector(*context_.db, *context_.catalog).newest_entry(log));
    clocks_[&log] = std::max(now_, newest.second) + kClocksDiffer.count();
  }
  return clocks_[&log];
}

// Reads all series of the device at once, because they usually have the same times.
Result<std::span<const NearValue>> PresentValues::newest_until(const Series& series,
                                                               UtcMicros end) {
  if (std::exchange(device_, series.log->node) != series.log->node) of_device_.clear();
  if (!of_device_.contains(end)) {
    selector_.nodes = {device_};
    selector_.time_max = end;
    SeriesCursor cursor(context_, selector_, fields_, {.order = SeriesCursor::Order::latest});
    while (true) {
      DUNLIN_ASSIGN(const bool more, cursor.next_group());
      if (!more) break;
      const Series& each = *cursor.group().front();
      const std::span<const NearValue> values = cursor.latest(each);
      of_device_[end][each.tags].assign(values.begin(), values.end());
    }
  }
  return std::span<const NearValue>(of_device_[end][series.tags]);
}

// Returns whether a value is no part of a forecast, whose entry also has much earlier values.
Result<bool> PresentValues::is_live(const Series& series, std::size_t field,
                                    const NearValue& newest) {
  // A round time lets the series of a device share one search.
  const std::int64_t span = kForecastSpanMin.count();
  DUNLIN_ASSIGN(const auto earlier, newest_until(series, (newest.time / span - 1) * span));
  return earlier.empty() || earlier[field].from.log != newest.from.log ||
         earlier[field].from.seq != newest.from.seq;
}

// The index has the newest values, so only a series that has values ahead needs a second search.
Result<std::span<const NearValue>> PresentValues::of(SeriesCursor& cursor, const Series& series) {
  std::span<const NearValue> values = cursor.latest(series);
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (!values[i].exists() || values[i].time <= now_ + kClocksDiffer.count()) continue;
    DUNLIN_ASSIGN(const UtcMicros present, present_of(*values[i].from.log));
    if (values[i].time <= present) continue;
    const UtcMicros time = values[i].time;
    const bool tolerated = utc_probably_behind() || time <= now_ + kInexactClockMax.count();
    if (tolerated || seems_misdated({time, time}, now_)) {
      DUNLIN_ASSIGN(const bool live, is_live(series, i, values[i]));
      if (live && tolerated) continue;
      if (live)
        context_.read_set.warn(Warning::Code::incomplete,
                               "Newer values are dated ahead, and count when their time has come. "
                               "Unless they are forecasts, check the clock and time zone of",
                               fields_.stream->declared + " from " + series.log->name);
    }
    DUNLIN_ASSIGN(values, newest_until(series, present));
    break;
  }
  const auto is_far_ahead = [this](const NearValue& value) {
    return value.exists() && value.time > now_ + kInexactClockMax.count();
  };
  if (std::ranges::any_of(values, is_far_ahead))
    context_.read_set.warn(Warning::Code::approximate,
                           "Some latest values are dated in the future. This machine's clock is "
                           "behind, or that of the readings from",
                           series.log->name);
  return values;
}

Result<void> register_latest(Snapshot& context) {
  return register_function<LatestFunction>(context);
}

}  // namespace dunlin::query
