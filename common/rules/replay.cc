#include "common/rules/replay.h"

#include <deque>

#include "common/core/log/points.h"
#include "common/rules/alert_state.h"
#include "common/series/cursor.h"

namespace dunlin::manage {

namespace {

using SeriesId = std::pair<std::string, std::string>;  // the node and the series_key()

constexpr std::size_t kReplayBytesMax = 512 << 10;

// The fields of one stream that a condition tests.
struct TestedFields {
  query::ChosenFields chosen;
  std::vector<std::size_t> subjects = {};  // for each chosen column
};

std::vector<TestedFields> tested_fields(const query::Catalog& catalog, const Condition& condition) {
  std::vector<TestedFields> all;
  for (const auto& [name, stream] : catalog.streams()) {
    TestedFields tested{{&stream, {}}};
    for (std::size_t i = 0; i < stream.columns.size() && condition.concerns(name); ++i) {
      const query::Catalog::Column& column = stream.columns[i];
      const auto subject =
          condition.subject_of(name, column.declared.empty() ? column.name : column.declared);
      if (!subject || !column.is_field || column.name == kNanosField) continue;
      tested.chosen.columns.push_back(i);
      tested.subjects.push_back(*subject);
    }
    if (!tested.subjects.empty()) all.push_back(std::move(tested));
  }
  return all;
}

// A label has the node and the series_key(), so series of different streams with equal tags meet.
SeriesId id_in(const std::string& label) {
  const std::size_t cut = label.find(' ');
  return {label.substr(0, cut), label.substr(cut + 1)};
}

query::SeriesRequest series_request(const ReplayRequest& request, const TestedFields& tested,
                                    std::function<bool(const SeriesId&)> is_wanted) {
  const std::string& stream = tested.chosen.stream->name;
  query::SeriesRequest made{.stream = stream};
  made.nodes = request.nodes;
  made.names = request.names;
  made.time_min = request.from;
  made.time_max = request.to;
  made.apart = true;
  made.raw_only = true;  // a mean says nothing about a limit
  made.label = [&condition = request.condition, &stream, is_wanted = std::move(is_wanted)](
                   const query::SeriesName& name) -> Result<std::optional<std::string>> {
    const Tags tags = condition.series_tags(stream, tags_of_series(name.tags));
    const SeriesId id{name.node, series_key(tags)};
    std::optional<std::string> label;
    if (condition.selects(tags) && is_wanted(id)) label = id.first + " " + id.second;
    return label;
  };
  return made;
}

StoredSeries new_series(const ReplayRequest& request, const SeriesId& id, std::string device) {
  return {id.first, std::move(device), tags_of_series(id.second), Watch(request.condition, 0)};
}

Condition::FindLimit limits_of(const ReplayRequest& request, const StoredSeries& series) {
  return request.limits == nullptr ? nullptr : request.limits->for_device(series.device);
}

// Tests the values of a series at the time of its newest reading.
bool test_values(const Condition& condition, const Condition::FindLimit& limits, UtcMicros time,
                 StoredSeries& series) {
  series.verdict = condition.verdict(series.values, series.tags, limits);
  if (series.verdict == Verdict::clear) series.well_at = time;
  return series.watch.take(time, series.watch.is_met(series.verdict), time);
}

// Reads the readings of one stream, one at a time.
class StreamCursor {
 public:
  StreamCursor(query::SamplesContext& context, query::SeriesRequest request,
               const TestedFields& tested)
      : tested_(tested),
        readings_(context, std::move(request), tested.chosen,
                  query::SeriesReadings::Order::oldest_first, kReplayBytesMax) {}

  // Moves to the next reading, which may belong to the next series.
  Result<void> advance() {
    ++index_;
    while (buffer_ == nullptr || index_ >= buffer_->readings().size()) {
      if (buffer_ == nullptr) {
        DUNLIN_ASSIGN(label_, readings_.next_group());
        if (label_ == nullptr) return {};
      }
      DUNLIN_ASSIGN(buffer_, readings_.next_readings());
      index_ = 0;
    }
    return {};
  }

  const std::string* label() const { return label_; }  // null after the last reading
  UtcMicros time() const { return reading().key; }
  const std::string& device() const { return readings_.series(*reading().rank).log->name; }
  // Puts the values that the condition can compare into `values`.
  void copy_values(const Condition& condition, FieldValues& values) const {
    const query::Datum* const data = buffer_->values(reading());
    values.assign(condition.subjects.size(), std::nullopt);
    for (std::size_t i = 0; i < tested_.subjects.size(); ++i) {
      if (data[i].is_null()) continue;
      FieldValue value = data[i].kind == query::Datum::Kind::text
                             ? FieldValue(std::string(data[i].text()))
                             : FieldValue(data[i].number());
      if (condition.can_compare(tested_.subjects[i], value))
        values[tested_.subjects[i]] = TimedValue{time(), std::move(value)};
    }
  }

 private:
  const query::ReadingBuffer::Reading& reading() const { return buffer_->readings()[index_]; }

  const TestedFields& tested_;
  query::SeriesReadings readings_;
  const std::string* label_ = nullptr;
  const query::ReadingBuffer* buffer_ = nullptr;
  std::size_t index_ = 0;
};

// Follows the episodes of one series.
class SeriesReplay {
 public:
  SeriesReplay(const ReplayRequest& request, const ReplayListener& listener, StoredSeries series)
      : condition_(request.condition),
        listener_(listener),
        series_(std::move(series)),
        limits_(limits_of(request, series_)) {}

  void take(UtcMicros time, const FieldValues& values) {
    if (std::ranges::count(values, std::optional<TimedValue>()) == std::ssize(values)) return;
    if (series_.watch.newest()) pass(time - 1);
    merge_values(series_.values, values);
    if (!test_values(condition_, limits_, time, series_)) return;
    if (series_.watch.firing()) return note_firing();
    episode_.ended = time;
    if (listener_.on_episode) listener_.on_episode(series_, episode_);
  }

  void finish(std::optional<UtcMicros> time) {
    if (!series_.watch.newest()) return;
    if (time) pass(*time);
    if (series_.watch.firing() && listener_.on_episode) listener_.on_episode(series_, episode_);
    if (listener_.on_series) listener_.on_series(std::move(series_));
  }

 private:
  void pass(UtcMicros time) {
    if (series_.watch.pass(time)) note_firing();
  }
  void note_firing() {
    const UtcMicros began = *series_.watch.since();
    episode_ = {began, began + condition_.hold.count(), 0, condition_.values_text(series_.values)};
  }

  const Condition& condition_;
  const ReplayListener& listener_;
  StoredSeries series_;
  const Condition::FindLimit limits_;
  PastEpisode episode_;
};

// Replays streams whose series with equal tags count as one. If `earlier` is set, it selects the
// series and gives their values from before the range, and no time passes after the last reading.
Result<void> replay_together(query::SamplesContext& context, const ReplayRequest& request,
                             std::span<const TestedFields> streams, const ReplayListener& listener,
                             const std::map<SeriesId, FieldValues>* earlier) {
  const auto is_wanted = [&](const SeriesId& id) {
    return earlier == nullptr || earlier->contains(id);
  };
  std::deque<StreamCursor> cursors;
  for (const TestedFields& each : streams)
    DUNLIN_TRY(
        cursors.emplace_back(context, series_request(request, each, is_wanted), each).advance());
  std::optional<SeriesReplay> current;
  std::string label;
  FieldValues values;
  while (true) {
    StreamCursor* next = nullptr;
    for (StreamCursor& each : cursors) {
      if (each.label() == nullptr) continue;
      const int order = next == nullptr ? -1 : each.label()->compare(*next->label());
      if (order < 0 || (order == 0 && each.time() < next->time())) next = &each;
    }
    if (next == nullptr || *next->label() != label) {
      if (current) current->finish(earlier == nullptr ? std::optional(request.to) : std::nullopt);
      if (next == nullptr) return {};
      label = *next->label();
      StoredSeries series = new_series(request, id_in(label), next->device());
      if (earlier != nullptr) series.values = earlier->at(id_in(label));
      current.emplace(request, listener, std::move(series));
    }
    next->copy_values(request.condition, values);
    current->take(next->time(), values);
    DUNLIN_TRY(next->advance());
  }
}

Result<void> replay_streams(query::SamplesContext& context, const ReplayRequest& request,
                            const ReplayListener& listener,
                            const std::map<SeriesId, FieldValues>* earlier) {
  const std::vector<TestedFields> streams = tested_fields(*context.catalog, request.condition);
  if (!request.condition.any_stream)
    return replay_together(context, request, streams, listener, earlier);
  for (const TestedFields& each : streams)
    DUNLIN_TRY(replay_together(context, request, {&each, 1}, listener, earlier));
  return {};
}

std::optional<FieldValue> comparable_value(const SqlValue& value) {
  if (const auto* const real = std::get_if<double>(&value)) return *real;
  if (const auto* const whole = std::get_if<std::int64_t>(&value))
    return static_cast<double>(*whole);
  if (const auto* const text = std::get_if<std::string>(&value)) return *text;
  return std::nullopt;
}

Result<void> read_newest(query::SamplesContext& context, const ReplayRequest& request,
                         const TestedFields& tested, StoredState& state) {
  std::size_t found = state.series.size();
  const auto has_room = [&](const SeriesId& id) {
    // A scan may ask about one series several times, so allow for that.
    const bool fits = state.series.contains(id) || ++found <= 3 * request.series_max;
    state.cut = state.cut || !fits;
    return fits;
  };
  query::SeriesScan scan(context, series_request(request, tested, has_room), tested.chosen,
                         query::SeriesScan::Wanted::latest);
  while (true) {
    DUNLIN_ASSIGN(const query::SeriesValues* const newest, scan.next());
    if (newest == nullptr) return {};
    const SeriesId id = id_in(newest->label);
    for (std::size_t i = 0; i < newest->last.size(); ++i) {
      const std::size_t subject = tested.subjects[i];
      const std::optional<FieldValue> value = comparable_value(newest->last[i].value);
      if (!value || !request.condition.can_compare(subject, *value)) continue;
      auto series = state.series.find(id);
      if (series == state.series.end()) {
        state.cut = state.cut || state.series.size() == request.series_max;
        if (state.series.size() == request.series_max) continue;
        series = state.series.emplace(id, new_series(request, id, newest->log->name)).first;
      }
      FieldValues values(request.condition.subjects.size());
      values[subject] = TimedValue{newest->last[i].time, *value};
      merge_values(series->second.values, values);
    }
  }
}

Result<void> count_readings(query::SamplesContext& context, const ReplayRequest& request,
                            const TestedFields& tested, StoredState& state) {
  query::SeriesRequest counting = series_request(
      request, tested, [&](const SeriesId& id) { return state.series.contains(id); });
  // Whole days let the scan use summaries.
  counting.time_min = request.from / kUtcDay * kUtcDay;
  counting.time_max = query::ScanFilter::kHighest;
  query::SeriesScan scan(context, counting, tested.chosen, query::SeriesScan::Wanted::buckets);
  while (true) {
    DUNLIN_ASSIGN(const query::SeriesValues* const counted, scan.next());
    if (counted == nullptr) return {};
    std::int64_t& readings = state.series.at(id_in(counted->label)).readings;
    for (const query::Totals& totals : counted->totals)
      readings = std::max(readings, static_cast<std::int64_t>(totals.count));
  }
}

// Replays the last readings of the series whose newest values do not end an episode.
Result<void> replay_last_readings(query::SamplesContext& context, ReplayRequest request,
                                  StoredState& state) {
  const Condition& condition = request.condition;
  const Duration span = 2 * condition.hold + std::chrono::hours(condition.until.empty() ? 1 : 24);
  request.from = std::max(request.from, request.to - span.count());
  std::map<SeriesId, FieldValues> earlier;
  for (const auto& [id, series] : state.series) {
    if (series.verdict != Verdict::met && series.verdict != Verdict::between) continue;
    FieldValues& values = earlier[id] = series.values;
    for (std::optional<TimedValue>& value : values) {
      if (value && value->time >= request.from) value.reset();
    }
  }
  if (earlier.empty()) return {};
  const auto keep = [&](StoredSeries series) {
    const SeriesId id{series.node, series_key(series.tags)};
    state.series.at(id) = std::move(series);
  };
  return replay_streams(context, request, {.on_series = keep}, &earlier);
}

// Calls `read` with a catalog that treats a replaced board and its successor as two devices.
Result<void> with_boards_apart(query::SamplesContext& context,
                               const std::function<Result<void>(query::SamplesContext&)>& read) {
  query::Replacements only_names;
  for (const query::Catalog::Log& log : context.catalog->logs()) {
    if (log.node != log.log.node.to_string()) only_names.names[log.node] = log.name;
  }
  if (only_names.names.empty()) return read(context);
  const auto corrections = std::make_shared<query::Corrections>(context.catalog->corrections());
  DUNLIN_ASSIGN(const auto catalog, query::Catalog::load(*context.db, only_names, corrections));
  query::SamplesContext apart = context;
  apart.catalog = catalog.get();
  return read(apart);
}

}  // namespace

Result<StoredState> read_stored_state(query::Reader& reader, const ReplayRequest& request) {
  const Condition& condition = request.condition;
  StoredState state;
  const auto read = [&](query::SamplesContext& context) -> Result<void> {
    for (const TestedFields& tested : tested_fields(*context.catalog, condition)) {
      DUNLIN_TRY(read_newest(context, request, tested, state));
      if (condition.is_missing()) DUNLIN_TRY(count_readings(context, request, tested, state));
    }
    for (auto& [id, series] : state.series) {
      UtcMicros newest = request.from;
      for (const auto& value : series.values) newest = std::max(newest, value ? value->time : 0);
      test_values(condition, limits_of(request, series), newest, series);
    }
    if (condition.is_missing() || (condition.hold == Duration() && condition.until.empty()))
      return {};
    // After a timeout, the durations of the remaining series count from their newest readings.
    const Result<void> replayed = replay_last_readings(context, request, state);
    return replayed.ok() || replayed.error().code == Errc::timeout ? Result<void>() : replayed;
  };
  // A new board inherits the series that must not be missing, but not the values of a broken one.
  DUNLIN_TRY(reader.scan(request.time_max, [&](query::SamplesContext& context) {
    return condition.is_missing() ? read(context) : with_boards_apart(context, read);
  }));
  return state;
}

Result<void> replay(query::Reader& reader, const ReplayRequest& request,
                    const ReplayListener& listener) {
  return reader.scan(request.time_max, [&](query::SamplesContext& context) {
    return replay_streams(context, request, listener, nullptr);
  });
}

}  // namespace dunlin::manage
