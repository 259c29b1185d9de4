#include "common/query/sql/timeline_functions.h"

#include <algorithm>

#include "common/base/wall_clock.h"
#include "common/query/bucket_scan.h"
#include "common/query/sql/constraints.h"
#include "common/query/sql/table_function.h"
#include "common/series/summary.h"

namespace dunlin::query {

namespace {

// ---- median() and percentile() ----

// Lives in memory that SQLite zeroes, and that its heap limit covers.
struct PercentileState {
  double* numbers;
  std::size_t size, capacity;
  double percent;
};

bool is_sql_number(sqlite3_value* value) {
  return sqlite3_value_type(value) == SQLITE_INTEGER || sqlite3_value_type(value) == SQLITE_FLOAT;
}

void add_to_percentile(sqlite3_context* out, int given, sqlite3_value** values) {
  auto* const state =
      static_cast<PercentileState*>(sqlite3_aggregate_context(out, sizeof(PercentileState)));
  if (state == nullptr) return sqlite3_result_error_nomem(out);
  const double percent = given == 1 ? 50 : sqlite3_value_double(values[1]);
  if ((given == 2 && !is_sql_number(values[1])) || !(percent >= 0 && percent <= 100) ||
      (state->size > 0 && percent != state->percent))
    return sqlite3_result_error(out, "percentile() takes one number from 0 to 100 after the value",
                                -1);
  if (!is_sql_number(values[0])) return;
  if (state->size == kPercentileNumbersMax)
    return sqlite3_result_error(out, "a percentile has too many values; select a shorter time", -1);
  if (state->size == state->capacity) {
    const std::size_t capacity = 2 * state->capacity + 16;
    void* const grown = sqlite3_realloc64(state->numbers, capacity * sizeof(double));
    if (grown == nullptr) return sqlite3_result_error_nomem(out);
    state->numbers = static_cast<double*>(grown);
    state->capacity = capacity;
  }
  state->percent = percent;
  state->numbers[state->size++] = sqlite3_value_double(values[0]);
}

void finish_percentile(sqlite3_context* out) {
  auto* const state = static_cast<PercentileState*>(sqlite3_aggregate_context(out, 0));
  if (state == nullptr || state->size == 0) return;
  sqlite3_result_double(out, percentile_of({state->numbers, state->size}, state->percent));
  sqlite3_free(state->numbers);
}

// ---- value_at() ----

// The values of one series in a window of time, and the last one before it.
class ValueWindow final : public Timeline::Consumer {
 public:
  Result<void> add_series(const SeriesValues&) override { return {}; }
  bool accepts(const Stretch&) override { return false; }

  Result<void> take(std::size_t lane, std::span<const Observation> values) override {
    if (lane_.value_or(lane) != lane) {
      return {Errc::invalid_argument,
              "value_at() finds several series; choose one with arguments such as"
              " 'device=' || device or 'room=' || room"};
    }
    lane_ = lane;
    for (const Observation& value : values) {
      // A value among deleted ones may have been followed by one of these.
      if (!changes.empty() && value.time < changes.back().first) continue;
      changes.emplace_back(value.time, value.value());
      bytes += sizeof changes[0] + (value.kind == Observation::Kind::text ? value.text->size() : 0);
    }
    if (bytes <= kBytesMax) return {};
    return {Errc::too_large, "value_at() finds too many values at a time"};
  }

  Result<void> take(std::size_t lane, std::span<const Stretch> stretches) override {
    for (const Stretch& stretch : stretches) {
      Observation ends[] = {Observation::end_of(stretch, false),
                            Observation::end_of(stretch, true)};
      ends[0].kind = Observation::Kind::unknown;
      // Within an earlier stretch, the values stay unknown until this one ends too.
      if (!changes.empty() && ends[0].time < changes.back().first &&
          ends[1].time >= changes.back().first)
        changes.back().second = {};
      DUNLIN_TRY(take(lane, std::span<const Observation>(ends)));
    }
    return {};
  }

  static constexpr std::size_t kBytesMax = 16 << 20;
  std::vector<std::pair<UtcMicros, Value>> changes;  // by time
  std::size_t bytes = 256;
  UtcMicros first = 0, last = 0;

 private:
  std::optional<std::size_t> lane_;
};

// Keeps the windows that one call of value_at() in a statement has loaded.
class ValueCache {
 public:
  Result<Value> value_at(SamplesContext& context, const std::vector<std::string>& arguments,
                         UtcMicros time) {
    if (bytes_ > 4 * ValueWindow::kBytesMax) {
      sources_.clear();
      bytes_ = 0;
    }
    auto known = sources_.find(arguments);
    if (known == sources_.end()) {
      DUNLIN_ASSIGN(Source source, source_of(context, arguments));
      known = sources_.emplace(arguments, std::move(source)).first;
    }
    Source& source = known->second;
    auto window = source.windows.lower_bound(time);
    if (window == source.windows.end() || window->second.first > time) {
      DUNLIN_ASSIGN(ValueWindow loaded, load(context, source, time));
      bytes_ += loaded.bytes;
      const UtcMicros last = loaded.last;
      window = source.windows.insert_or_assign(last, std::move(loaded)).first;
    }
    const auto& changes = window->second.changes;
    const auto after =
        std::ranges::upper_bound(changes, time, {}, &std::pair<UtcMicros, Value>::first);
    if (after == changes.begin() || time - after[-1].first >= source.hold) return Value();
    return after[-1].second;
  }

 private:
  struct Source {
    SeriesRequest request;
    ChosenFields fields = {};
    std::int64_t hold = Timeline::kAnyDistance;
    std::int64_t length = kDayMicros;               // of the next window
    std::map<UtcMicros, ValueWindow> windows = {};  // by their last time
  };

  // `arguments` has the stream, the field and the options.
  static Result<Source> source_of(SamplesContext& context,
                                  const std::vector<std::string>& arguments) {
    Source source{{.stream = arguments[0]}};
    DUNLIN_ASSIGN(source.fields, choose_fields(*context.catalog, arguments[0], {arguments[1]}));
    for (std::size_t i = 2; i < arguments.size(); ++i) {
      const std::size_t equals = arguments[i].find('=');
      if (equals == std::string::npos) {
        return {Errc::invalid_argument,
                "'" + arguments[i] + "' is not like 'device=pond', 'room=hall' or 'hold=1h'"};
      }
      const std::string key = arguments[i].substr(0, equals);
      const std::string value = arguments[i].substr(equals + 1);
      if (key == "hold") {
        DUNLIN_ASSIGN(source.hold, parse_length(value));
      } else if (key == "device" || key == "node") {
        (key == "node" ? source.request.nodes : source.request.names) = {value};
      } else {
        source.request.where.push_back({key.substr(key.starts_with("tag.") ? 4 : 0), {value}});
      }
    }
    DUNLIN_TRY(resolve_tags(source.request, *source.fields.stream));
    return source;
  }

  // Loads a window around a time. Windows grow while they are small.
  static Result<ValueWindow> load(SamplesContext& context, Source& source, UtcMicros time) {
    constexpr std::int64_t kGrowth = 8, kLengthMax = 4096 * kDayMicros;
    while (true) {
      const SeriesRequest::Bucket around =
          SeriesRequest{.stream = {}, .bucket = source.length}.bucket_at(time);
      ValueWindow window;
      window.first = source.request.time_min = around.first;
      window.last = source.request.time_max = around.last;
      const Result<void> read =
          Timeline(context, source.request, source.fields, {.look_back = source.hold}, window)
              .run();
      if (read.ok()) {
        if (window.bytes < ValueWindow::kBytesMax / 4 / kGrowth && source.length < kLengthMax)
          source.length *= kGrowth;
        return window;
      }
      if (read.error().code != Errc::too_large || source.length < 1000) return read.error();
      source.length /= kGrowth;
    }
  }

  std::map<std::vector<std::string>, Source> sources_;
  std::size_t bytes_ = 0;
};

void value_at_function(sqlite3_context* out, int given, sqlite3_value** values) {
  SamplesContext& context = *static_cast<SamplesContext*>(sqlite3_user_data(out));
  if (given < 3 || (!is_sql_number(values[2]) && sqlite3_value_type(values[2]) != SQLITE_NULL))
    return sqlite3_result_error(out, "use value_at(stream, field, time [, 'TAG=VALUE' ...])", -1);
  std::vector<std::string> arguments;
  for (int i = 0; i < given; ++i) {
    if (sqlite3_value_type(values[i]) == SQLITE_NULL) return;
    if (i != 2) arguments.push_back(text_of(values[i]));
  }
  const UtcMicros time = sqlite3_value_int64(values[2]);
  if (is_open_end(time)) return;
  // SQLite keeps the cache until the statement ends, if the stream is a constant.
  auto* cache = static_cast<ValueCache*>(sqlite3_get_auxdata(out, 0));
  const bool is_new = cache == nullptr;
  if (is_new) cache = new ValueCache();
  const Result<Value> value = cache->value_at(context, arguments, time);
  if (is_new)
    sqlite3_set_auxdata(out, 0, cache, [](void* old) { delete static_cast<ValueCache*>(old); });
  if (value.ok()) return std::visit(ShowValue{out}, *value);
  context.failure = value.error();
  sqlite3_result_error(out, value.error().message().c_str(), -1);
}

// ---- gaps() ----

enum GapColumn : int {
  kGapTime,
  kGapSince,
  kGapSeconds,
  kGapOngoing,
  kGapNode,
  kGapName,
  kGapTags,
  kGapStreamArgument,  // SQLite passes a function's arguments as hidden columns
  kGapFieldsArgument,
  kGapLengthArgument,
  kGapDevice,
};

struct GapLine {
  UtcMicros time = 0, since = 0;
  bool ongoing = false;
  const Catalog::Log* log = nullptr;
  std::shared_ptr<const std::string> tags;
};

class GapFinder final : public Timeline::Consumer {
 public:
  explicit GapFinder(std::int64_t longer_than) : longer_than_(longer_than) {}

  Result<void> add_series(const SeriesValues& series) override {
    next_.push_back({0, kNever, false, series.log, std::make_shared<std::string>(series.tags)});
    return {};
  }
  bool accepts(const Stretch& stretch) override { return stretch.pause <= longer_than_; }
  Result<void> take(std::size_t lane, std::span<const Observation> values) override {
    for (const Observation& value : values) DUNLIN_TRY(add(next_[lane], value.time, value.time));
    return {};
  }
  Result<void> take(std::size_t lane, std::span<const Stretch> stretches) override {
    for (const Stretch& stretch : stretches)
      DUNLIN_TRY(add(next_[lane], stretch.first_time, stretch.last_time));
    return {};
  }
  Result<void> add_ongoing(UtcMicros now) {
    for (GapLine& gap : next_) {
      gap.ongoing = true;
      DUNLIN_TRY(add(gap, now, now));
    }
    return {};
  }

  std::vector<GapLine> lines;

 private:
  static constexpr UtcMicros kNever = ScanFilter::kLowest;

  Result<void> add(GapLine& gap, UtcMicros first, UtcMicros last) {
    if (gap.since != kNever && first - gap.since > longer_than_) {
      if (lines.size() == kSeriesLinesMax)
        return {Errc::too_large, "the result has more than a million lines; ask for longer gaps"};
      gap.time = first;
      lines.push_back(gap);
    }
    gap.since = std::max(gap.since, last);
    return {};
  }

  const std::int64_t longer_than_;
  std::vector<GapLine> next_;  // for each series, the gap that would begin at its last value
};

struct GapsFunction {
  using Line = GapLine;
  static constexpr const char* kName = "gaps";
  static constexpr const char* kDeclaration =
      "CREATE TABLE x(time INTEGER, since INTEGER, seconds REAL, ongoing INTEGER, node TEXT,"
      " name TEXT, tags TEXT, stream HIDDEN, fields HIDDEN, longer_than HIDDEN,"
      " device TEXT HIDDEN)";
  static constexpr CallShape kShape{.usage = "use gaps(stream, fields, longer_than)",
                                    .first_argument = kGapStreamArgument,
                                    .arguments_needed = 3,
                                    .node = kGapNode,
                                    .name = kGapName,
                                    .device = kGapDevice,
                                    .time = kGapTime};

  static Result<std::vector<Line>> lines(SamplesContext& context, int, const char* plan,
                                         sqlite3_value** values) {
    SeriesRequest request;
    std::int64_t length = 0;
    std::optional<std::string> node, name;
    bool possible = true;
    for (; *plan != 0; plan += 2, ++values) {
      const int column = plan[0] - 'A';
      if (column == kGapTime) {
        possible = narrow(request.time_min, request.time_max, plan[1], *values) && possible;
      } else if (column == kGapStreamArgument) {
        request.stream = text_of(*values);
      } else if (column == kGapFieldsArgument) {
        request.fields = field_names(text_of(*values));
      } else if (column == kGapLengthArgument) {
        DUNLIN_ASSIGN(length, parse_length(text_of(*values)));
      } else {
        possible = equal_text(column == kGapNode ? node : name, *values) && possible;
      }
    }
    if (!possible) return std::vector<Line>();
    if (node) request.nodes = {*node};
    if (name) request.names = {*name};
    DUNLIN_ASSIGN(const ChosenFields fields,
                  choose_fields(*context.catalog, request.stream, request.fields));
    GapFinder finder(length);
    const UtcMicros now = utc_now();
    const Timeline::Options options{
        .look_back = Timeline::kAnyDistance, .texts = false, .joined = true};
    DUNLIN_TRY(Timeline(context, request, fields, options, finder).run());
    if (request.time_max >= now) DUNLIN_TRY(finder.add_ongoing(now));
    std::ranges::sort(finder.lines, {}, [](const Line& line) {
      return std::tie(line.time, line.log->node, *line.tags);
    });
    return std::move(finder.lines);
  }

  static void show(const Line& line, int column, const ShowValue& out) {
    switch (column) {
      case kGapTime:
        return out(line.time);
      case kGapSince:
        return out(line.since);
      case kGapSeconds:
        return out(static_cast<double>(line.time - line.since) / 1e6);
      case kGapOngoing:
        return out(std::int64_t{line.ongoing});
      case kGapNode:
        return out(line.log->node);
      case kGapName:
      case kGapDevice:
        return out(line.log->name);
      case kGapTags:
        return out(*line.tags);
      default:  // the function's hidden argument columns read as NULL
        return;
    }
  }
};

}  // namespace

Result<void> register_timeline_functions(SamplesContext& context) {
  sqlite3* const db = context.db->raw();
  const auto add_percentile = [db](const char* name, int arguments) {
    return sqlite3_create_function(db, name, arguments, SQLITE_UTF8 | SQLITE_INNOCUOUS, nullptr,
                                   nullptr, add_to_percentile, finish_percentile) == SQLITE_OK;
  };
  if (!add_percentile("median", 1) || !add_percentile("percentile", 2) ||
      sqlite3_create_function(db, "value_at", -1, SQLITE_UTF8 | SQLITE_INNOCUOUS, &context,
                              value_at_function, nullptr, nullptr) != SQLITE_OK)
    return storage::sqlite_error(db, "cannot register the functions of series");
  return register_function<GapsFunction>(context);
}

}  // namespace dunlin::query
