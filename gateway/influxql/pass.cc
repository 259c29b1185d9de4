#include "gateway/influxql/pass.h"

#include <algorithm>

#include "common/formats/text.h"
#include "common/query/field_kinds.h"
#include "common/series/warnings/repeats.h"

namespace dunlin::influxql {

namespace {

// Returns the time of a result that covers the whole range.
std::int64_t start_of(TimeRange range) {
  return range.min == TimeRange::kOpenMin ? 0 : range.min;
}

// Moves the current bucket of a track, if it has one, to the waiting ones.
void park(Track& track) {
  if (!track.bucket) return;
  track.parked_bytes += track.reducer->bytes();
  track.parked[track.bucket->start] = {track.bucket->end, std::move(track.reducer)};
  track.bucket.reset();
}

// Returns whether first() or last() takes another reading of the same series and time. Plain
// readings may share both, and then count in the order of writing, as in SQL.
bool is_outranked(std::span<const InputRow> all, const InputRow& reading, const Call& call) {
  if (call.reduce != Reduce::first && call.reduce != Reduce::last) return false;
  const std::size_t step = call.reduce == Reduce::last ? 1 : ~std::size_t{0};
  for (auto i = static_cast<std::size_t>(&reading - all.data()) + step;
       i < all.size() && all[i].time == reading.time && all[i].series == reading.series;
       i += step) {
    if (!all[i].fields[call.input.slot].is_null()) return true;
  }
  return false;
}

bool has_fields(const Selection& selection) {
  if (!selection.plan.where.rest) return false;
  Expr condition = *selection.plan.where.rest;
  Slots slots;
  selection.measurement->bind(condition, slots);
  return !slots.fields.columns.empty();
}

// Returns whether a call needs nothing but the values of its field.
bool is_plain(const Selection& selection, const Call& call) {
  // Rollups and the index cannot join the two columns of a field beside a tag.
  if (selection.measurement != nullptr &&
      selection.measurement->column_beside_tag(call.input.text)) {
    Expr input{.kind = Expr::Kind::name, .cast = Cast::field, .text = call.input.text};
    Slots slots;
    selection.bind(input, slots);
    if (slots.fields.columns.size() > 1) return false;
  }
  return !selection.plan.reads_beside && call.input.cast <= Cast::tag && !has_fields(selection);
}

// Returns whether a rollup has values of the field of a call.
bool is_input(const Call& call, const series::Rollup& run) {
  const Expr& input = call.input;
  const bool second = !input.args.empty() && input.args[0].kind == Expr::Kind::field;
  return (run.field == input.slot || (second && run.field == input.args[0].slot)) &&
         (run.totals.numbers > 0 || call.takes(Type::text));
}

// Returns whether a rollup can serve a function, at least roughly.
bool serves(const series::Rollup& run, Reduce reduce) {
  using enum Reduce;
  if (reduce == count || reduce == first || reduce == last) return true;
  if (reduce == distinct || reduce == count_distinct) return run.steady;
  if (reduce == median || reduce == mode || reduce == percentile) return run.single;
  return !run.first.is_null();
}

bool accumulates(const Call& call) {
  return std::ranges::count(call.steps, Step::Kind::cumulative_sum, &Step::kind) > 0;
}

// Returns whether the values of a call add up to the same, however long its buckets are. Only the
// steps before a cumulative_sum() count.
bool is_additive(const Call& call) {
  const auto end = std::ranges::find(call.steps, Step::Kind::cumulative_sum, &Step::kind);
  if (end != call.steps.begin()) return end[-1].kind == Step::Kind::difference;
  return call.reduce == Reduce::sum || call.reduce == Reduce::count ||
         call.reduce == Reduce::integral;
}

bool shows_readings(const Plan& plan) {
  return std::ranges::all_of(plan.calls,
                             [](const Call& call) { return call.reduce == Reduce::none; });
}

// Returns whether the values of a call have the same mean, however long its buckets are.
bool is_level(const Call& call) {
  using enum Reduce;
  const auto is_amount = [](const Step& step) {
    return step.kind == Step::Kind::difference || step.kind == Step::Kind::elapsed;
  };
  if (std::ranges::any_of(call.steps, is_amount)) return false;
  if (call.reduce == min || call.reduce == max)
    return std::ranges::count(call.steps, Step::Kind::derivative, &Step::kind) > 0;
  return std::ranges::count(std::array{none, mean, first, last}, call.reduce) > 0;
}

// Returns whether all calls pick one value, so that the changes of a state can answer them.
bool picks_values(const Plan& plan) {
  return !plan.reads_beside && std::ranges::all_of(plan.calls, [](const Call& call) {
    return call.reduce >= Reduce::first && call.reduce <= Reduce::max;
  });
}

// Returns the value of an hour that plain rows show. It is an extreme if the outer statement wants
// nothing else of them.
StandIn stand_in_for(const Selection& rows) {
  const Plan& plan = rows.plan;
  const auto is_name = [](const Expr& column) { return column.kind == Expr::Kind::name; };
  if (rows.scope.outer == nullptr || rows.measurement == nullptr || has_fields(rows) ||
      !std::ranges::all_of(plan.columns, is_name) || plan.statement.limit > 0 ||
      plan.statement.offset > 0)
    return StandIn::mean;
  const Plan& outer = rows.scope.outer->plan;
  const auto wants_only = [&outer](Reduce reduce) {
    return !outer.where.rest && !outer.reads_beside && !outer.calls.empty() &&
           std::ranges::count(outer.calls, reduce, &Call::reduce) == std::ssize(outer.calls);
  };
  return wants_only(Reduce::max)   ? StandIn::max
         : wants_only(Reduce::min) ? StandIn::min
                                   : StandIn::mean;
}

// Puts 0 in place of a name. Returns false if the expression has other names.
bool set_to_zero(Expr& expr, const std::string& name) {
  if (expr.kind != Expr::Kind::name)
    return std::ranges::all_of(expr.args, [&](Expr& arg) { return set_to_zero(arg, name); });
  if (expr.text != name) return false;
  expr = {};
  expr.value = Datum::of_integer(0);
  return true;
}

// Returns whether the outer statement drops the rows for a repeated state, whose difference is 0.
bool ignores_repeats(const Selection& rows) {
  const Plan& plan = rows.plan;
  if (rows.scope.outer == nullptr || plan.columns.size() != 1 ||
      plan.columns[0].kind != Expr::Kind::track || plan.calls[0].steps.size() != 1 ||
      plan.calls[0].steps[0].kind != Step::Kind::difference)
    return false;
  std::optional<Expr> condition = rows.scope.outer->plan.where.rest;
  return condition && set_to_zero(*condition, plan.names[1]) &&
         !holds(*condition, {rows.session.expired});
}

// Returns whether a call of an outer statement can do with one row for each hour.
bool takes_hourly(const Plan& outer, const Call& call, const Plan& inner) {
  using enum Reduce;
  const bool points = shows_readings(inner);
  if (!points && outer.interval == inner.interval && call.reduce != none) return true;
  if (call.reduce == sum || (call.reduce == none && accumulates(call) && call.steps.size() == 1))
    return !inner.calls.empty() && std::ranges::all_of(inner.calls, is_additive);
  if (call.reduce == mean || call.reduce == integral) {
    return inner.statement.fill != Fill::previous && std::ranges::all_of(inner.calls, is_level);
  }
  return call.reduce != count &&
         (!inner.calls.empty() ||
          std::ranges::count(std::array{none, first, last}, call.reduce) > 0);
}

Error needs_raw_readings(const Call& call) {
  return {Errc::invalid_argument,
          "retention has left only hourly rollups of a part of this range, so the result for " +
              formats::excerpt(call.input.text) +
              " would be wrong; select later times, or apply the function to the field "
              "itself, without a subquery or a condition on fields"};
}

}  // namespace

std::size_t Track::bytes() const {
  std::size_t total = samples.capacity() * sizeof(Sample) + (reducer ? reducer->bytes() : 0);
  constexpr std::size_t kReducerBytes = 160;
  total += parked_bytes + parked.size() * kReducerBytes;
  for (const Transform& transform : transforms) total += transform.bytes();
  return total;
}

void Selection::bind(Expr& expr, Slots& slots) const {
  if (measurement != nullptr) return measurement->bind(expr, slots);
  for (Expr& arg : expr.args) bind(arg, slots);
  if (expr.kind != Expr::Kind::name) return;
  const auto input = std::ranges::find(plan.inputs, expr.text, &SubqueryKey::name);
  if (input == plan.inputs.end() || input->type == Type::null) {
    expr = {};
    return;
  }
  auto& columns = slots.fields.columns;
  const auto column = static_cast<std::size_t>(input - plan.inputs.begin());
  expr.kind = Expr::Kind::field;
  expr.slot = static_cast<std::size_t>(std::ranges::find(columns, column) - columns.begin());
  if (expr.slot == columns.size()) columns.push_back(column);
}

Type Selection::type_of_column(std::size_t column) const {
  return measurement == nullptr ? plan.inputs[column].type
                                : *measurement->types_of(column).rbegin();
}

Result<void> Selection::check_limits() const {
  std::size_t bytes = store.bytes();
  for (const Track& track : tracks) bytes += track.bytes();
  if (bytes <= kHeldBytesMax) return session.check_time();
  return {Errc::too_large,
          "a series of the result needs more than 40 MB; use fewer functions, a shorter range, or "
          "another interval in GROUP BY time()"};
}

const Plan* Selection::consumer() const {
  const Selection* outer = scope.outer;
  while (outer != nullptr && outer->plan.calls.empty()) outer = outer->scope.outer;
  return outer == nullptr ? nullptr : &outer->plan;
}

Result<void> Selection::add_hourly(UtcMicros hour) {
  const bool points = shows_readings(plan);
  if (!points && (plan.interval == 0 || plan.buckets.bucket >= series::kHourMicros)) return {};
  const bool checked = !hourly.empty() || (plan.calls.empty() && measurement == nullptr);
  hourly.add(hour);
  hourly_rows = points ? hourly_rows + 1 : hourly.starts().size();
  for (std::size_t i = 0; !checked && !points && i < plan.calls.size(); ++i) {
    if (accumulates(plan.calls[i]) && !is_additive(plan.calls[i]))
      return needs_raw_readings(plan.calls[i]);
  }
  if (const Plan* const outer =
          checked || stand_in_for(*this) != StandIn::mean ? nullptr : consumer()) {
    for (const Call& call : outer->calls) {
      if (!takes_hourly(*outer, call, plan)) return needs_raw_readings(call);
    }
  }
  return scope.outer == nullptr ? Result<void>() : scope.outer->add_hourly(hour);
}

Result<void> Selection::check_weights(std::size_t rows) const {
  const Plan* const outer = hourly.empty() || rows <= hourly_rows ? nullptr : consumer();
  if (outer == nullptr || outer->interval > 0) return {};
  const auto mean = std::ranges::find(outer->calls, Reduce::mean, &Call::reduce);
  return mean == outer->calls.end() ? Result<void>() : needs_raw_readings(*mean);
}

Result<void> Selection::add_unknown(Track& track, std::int64_t time) const {
  using enum Reduce;
  if (std::ranges::count(std::array{count, count_distinct, sum, integral}, track.call.reduce) > 0 ||
      accumulates(track.call) || consumer() != nullptr)
    return needs_raw_readings(track.call);
  session.context.read_set.expired = true;
  track.unknown.insert(bucket_of(time));
  return {};
}

std::int64_t Selection::bucket_of(std::int64_t time) const {
  return plan.interval == 0 ? 0 : nanos_of(plan.buckets.start_of(micros_of(time)));
}

Pass::Mode Pass::mode_for(const Selection& selection, const Track& track) {
  constexpr std::int64_t kRecent = 600'000'000'000;
  using enum Reduce;
  const Plan& plan = selection.plan;
  const Reduce reduce = track.call.reduce;
  if (reduce == none) return plan.statement.descending ? Mode::newest_first : Mode::oldest_first;
  if (selection.measurement == nullptr) return Mode::oldest_first;
  const bool plain = is_plain(selection, track.call);
  if (reduce == last && plan.interval == 0) {
    // The index has the newest values without their nanoseconds, and booleans as integers.
    const std::set<Type> types = selection.measurement->types_of(track.column);
    const bool indexed = plain && !selection.measurement->has_nanos() &&
                         !(types.contains(Type::boolean) && types.contains(Type::integer)) &&
                         track.range.max >= selection.session.request.now - kRecent;
    return indexed ? Mode::latest : Mode::newest_first;
  }
  const bool extreme = (reduce == min || reduce == max) && !plan.keeps_times();
  const bool of_numbers = reduce == mean || reduce == sum || reduce == spread || extreme;
  const bool summed = reduce == count || (of_numbers && track.type >= Type::integer);
  return plain && summed ? Mode::totals : Mode::oldest_first;
}

Pass::Pass(Selection& selection, Mode mode, TimeRange range)
    : selection_(selection), mode_(mode), range_(range), slots_{{nullptr, {}}} {
  if (selection.measurement == nullptr) return;
  slots_.fields.stream = &selection.measurement->stream();
  condition_ = selection.plan.where.rest;
  if (condition_) bind(*condition_);
}

void Pass::add(Track& track) {
  bind(track.call.input);
  for (Expr& name : track.call.among) bind(name);
  tracks_.push_back(&track);
}

std::unique_ptr<Reducer> Pass::make_reducer(const Track& track) const {
  const std::size_t fields = slots_.fields.columns.size();
  return Reducer::make({track.call, track.type, selection_.store, selection_.session.expired,
                        fields, fields + slots_.tags.size()});
}

// Returns whether all buckets of all tracks can be open at once.
bool Pass::allows_any_order() const {
  constexpr std::int64_t kOpenBucketsMax = 20'000;
  const auto is_small = [this](const Track* track) {
    using enum Reduce;
    const Reduce reduce = track->call.reduce;
    if (reduce == first || reduce == last) return selection_.measurement->has_points();
    return (reduce >= count && reduce <= stddev) || (reduce >= first && reduce != percentile);
  };
  if (tracks_.empty() || !std::ranges::all_of(tracks_, is_small)) return false;
  const std::int64_t bucket = selection_.plan.buckets.bucket;
  if (bucket == 0) return !can_end_early();
  return (micros_of(range_.max) - micros_of(range_.min)) / bucket <
         kOpenBucketsMax / std::ssize(tracks_);
}

// Returns whether all tracks are first() or last() of the whole range, and the scan begins there.
bool Pass::can_end_early() const {
  const Reduce ending = mode_ == Mode::newest_first ? Reduce::last : Reduce::first;
  return !tracks_.empty() && selection_.plan.interval == 0 &&
         std::ranges::all_of(tracks_,
                             [ending](const Track* track) { return track->call.reduce == ending; });
}

// Returns whether states answer at their own times within an expired hour.
bool Pass::takes_states() const {
  const Plan& plan = selection_.plan;
  if (shows_readings(plan)) {
    return std::ranges::none_of(plan.calls, [](const Call& call) {
      return call.steps[0].kind == Step::Kind::cumulative_sum;
    });
  }
  // Only whole hours can answer a condition on another field.
  const std::vector<std::size_t>& columns = slots_.fields.columns;
  return picks_values(plan) && (!has_fields(selection_) ||
                                std::ranges::count(columns, columns[0]) == std::ssize(columns));
}

Result<void> Pass::start() {
  const Plan& plan = selection_.plan;
  for (Track* const track : tracks_) {
    if (track->call.reduce != Reduce::none && mode_ != Mode::totals)
      track->reducer = make_reducer(*track);
  }
  if (selection_.measurement == nullptr) {
    Scope scope = selection_.scope;
    scope.range = range_;
    scope.outer = &selection_;
    return subqueries_.emplace(plan, selection_.session)
        .open(std::move(scope), slots_.fields.columns);
  }
  query::SeriesRequest request = selection_.measurement->request(
      range_, condition_ ? &*condition_ : nullptr, slots_,
      [this](const auto&, const SeriesTags& tags) { return selection_.scope.label_of(tags); });
  request.reversed = selection_.scope.reversed;
  slots_.fields.shows_words = [this](std::size_t field) {
    return selection_.measurement->shows_words(slots_.fields.columns[field]);
  };
  series::Snapshot& context = selection_.session.context;
  if (mode_ == Mode::totals) {
    request.bucket = plan.buckets.bucket;
    request.offset = plan.buckets.offset;
    request.zone = plan.buckets.zone;
    if (takes_states()) request.aggregates = {*query::parse_aggregate("max")};  // also serves min()
    scan_.emplace(context, std::move(request), slots_.fields);
    return {};
  }
  using enum series::SeriesCursor::Order;
  const auto order = mode_ == Mode::latest         ? latest
                     : mode_ == Mode::newest_first ? newest_first
                                                   : oldest_first;
  const bool plain_rows = std::ranges::all_of(
      tracks_, [](const Track* track) { return track->call.reduce == Reduce::none; });
  if (!plain_rows && mode_ != Mode::latest && !can_end_early())
    DUNLIN_TRY(series::note_twins(context, request, slots_.fields, false));
  // A chart has a start. Other plain rows may be an export, which must have only real readings.
  const bool expired =
      !tracks_.empty() || range_.min != TimeRange::kOpenMin || selection_.consumer() != nullptr;
  const std::int64_t bucket = plan.interval > 0 ? plan.buckets.bucket : series::kHourMicros;
  cursor_.emplace(context, std::move(request), slots_.fields,
                  series::SeriesCursor::Hints{.order = order,
                                              .expired = expired,
                                              .resolution = plain_rows ? 1 : bucket,
                                              .states = takes_states(),
                                              .plain_rows = plain_rows});
  return {};
}

Result<void> Pass::next_group() {
  if (!scan_ && !cursor_ && !subqueries_) DUNLIN_TRY(start());
  if (subqueries_) {
    label_ = subqueries_->next_group();
    return {};
  }
  if (scan_) {
    DUNLIN_ASSIGN(totals_, scan_->next());
    label_ = totals_ == nullptr ? nullptr : &totals_->label;
    return {};
  }
  series_.clear();
  DUNLIN_ASSIGN(const bool more, cursor_->next_group());
  label_ = more ? &cursor_->group().front()->label : nullptr;
  const bool any_order = mode_ != Mode::latest && cursor_->group().size() > 2 && allows_any_order();
  for (Track* const track : tracks_) track->any_order = any_order;
  if (any_order) cursor_->allow_any_order();
  return {};
}

Result<void> Pass::add_totals(Track& track) const {
  for (const UtcMicros hour : totals_->hourly.starts()) DUNLIN_TRY(selection_.add_hourly(hour));
  const Reduce reduce = track.call.reduce;
  track.samples.reserve(totals_->buckets.size());
  for (const auto& [start, cell] : totals_->buckets) {
    const series::Totals& totals = totals_->totals[cell + track.call.input.slot];
    if ((reduce == Reduce::count ? totals.count : totals.numbers) == 0) continue;
    track.samples.push_back({selection_.plan.interval > 0 ? nanos_of(start) : start_of(range_),
                             reduce_totals(reduce, totals, track.type)});
  }
  return selection_.check_limits();
}

// The series stay apart until here, because InfluxQL has its own rule for equal times.
void Pass::add_latest() {
  for (const series::Series* const series : cursor_->group()) {
    const std::span<const series::NearValue> points = cursor_->latest(*series);
    for (Track* const track : tracks_) {
      if (points.empty() || points[track->call.input.slot].value == series::Value()) continue;
      const series::Point& point = points[track->call.input.slot];
      const Sample sample{nanos_of(point.time),
                          selection_.measurement->datum_of(point.value, track->column)};
      reducer_for(*track, sample, sample.time).add(sample);
    }
  }
}

void Pass::finish_bucket(Track& track, const Sample* next) const {
  if (!track.bucket) return;
  const std::size_t known = track.samples.size();
  track.bucket->next = next;
  track.reducer->finish(*track.bucket, track.samples);
  const bool own_times = selection_.plan.keeps_times() || track.call.reduce >= Reduce::top;
  for (std::size_t i = known; i < track.samples.size() && !own_times; ++i)
    track.samples[i].time = track.bucket->start;
  track.bucket.reset();
}

void Pass::finish_track(Track& track) const {
  park(track);
  for (auto& [start, parked] : track.parked) {
    track.bucket = {start, parked.end};
    track.reducer = std::move(parked.reducer);
    finish_bucket(track, nullptr);
  }
  track.parked.clear();
  track.parked_bytes = 0;
}

void Pass::enter_bucket(Track& track, const Sample& sample, std::int64_t time) const {
  if (track.any_order) {
    park(track);
  } else {
    finish_bucket(track, &sample);
  }
  track.bucket = {start_of(range_), TimeRange::kOpenMax};
  if (selection_.plan.interval > 0) {
    const auto [first, last] = selection_.plan.buckets.bucket_at(micros_of(time));
    track.bucket = {nanos_of(first), nanos_of(last + 1)};
  }
  if (track.reducer) return;
  track.reducer = std::move(track.parked[track.bucket->start].reducer);
  if (track.reducer) track.parked_bytes -= track.reducer->bytes();
  if (!track.reducer) track.reducer = make_reducer(track);
}

inline Reducer& Pass::reducer_for(Track& track, const Sample& sample, std::int64_t time) const {
  if (!track.bucket ||
      (selection_.plan.interval > 0 && (time >= track.bucket->end || time < track.bucket->start)))
    enter_bucket(track, sample, time);
  return *track.reducer;
}

Result<const Datum*> Pass::tags_of(std::uint32_t id) {
  const auto [known, fresh] = series_.try_emplace(id);
  if (fresh) {
    const series::Series& series = cursor_->series(id);
    DUNLIN_TRY(known->second.tags.read({series.log->node, series.log->name, series.tags},
                                       *selection_.measurement));
    known->second.tags.select(slots_.tags, known->second.values);
  }
  return std::as_const(known->second.values).data();
}

// ---- expired hours ----

// Feeds the tracks with the rollups of a batch, and with its readings between them.
Result<void> Pass::add_expired(std::span<const series::Rollup> rollups) {
  std::vector<ExpiredHour> hours = hours_of(rollups);
  // Plain rows show a state only where it changes, so they lack the readings that repeat it.
  const bool points = shows_readings(selection_.plan);
  const bool needs_repeats = points && !ignores_repeats(selection_);
  bool exact = true;
  for (ExpiredHour& hour : hours) {
    DUNLIN_ASSIGN(hour.tags, tags_of(hour.series));
    if (has_only_states(hour, needs_repeats)) continue;
    exact = false;
    if (points)
      series::warn_of_hourly(selection_.session.context.read_set, slots_.fields.stream->name);
    DUNLIN_TRY(selection_.add_hourly(micros_of(hour.time)));
  }
  const bool by_fields = condition_ && condition_->contains(Expr::Kind::field);
  if (tracks_.empty()) {
    DUNLIN_ASSIGN(readings_, with_points(hours, stand_in_for(selection_)));
  }
  for (Track* const track : tracks_) {
    if (track->call.reduce != Reduce::none) continue;
    const Step::Kind step = track->call.steps[0].kind;
    const bool sums = step == Step::Kind::cumulative_sum;
    if ((step == Step::Kind::elapsed && !exact) || (sums && by_fields)) {
      DUNLIN_TRY(selection_.add_unknown(*track, hours[0].time));
      DUNLIN_TRY(add_readings(*track, readings_));
      continue;
    }
    DUNLIN_ASSIGN(const std::vector<InputRow> rows,
                  with_points(hours, sums                                 ? StandIn::sum
                                     : step == Step::Kind::moving_average ? StandIn::mean
                                                                          : StandIn::first));
    DUNLIN_TRY(add_readings(*track, rows));
  }
  for (std::size_t i = 0; by_fields && i < hours.size(); ++i)
    select_runs(*condition_, slots_.fields, selection_.session.expired, hours[i]);
  if (mode_ == Mode::newest_first) std::ranges::reverse(hours);
  for (Track* const track : tracks_) {
    if (track->call.reduce != Reduce::none) DUNLIN_TRY(add_hours(*track, hours));
  }
  return selection_.check_limits();
}

// Returns the selected readings, and among them the points that stand for some hours. The rows are
// valid until the next call.
Result<std::vector<InputRow>> Pass::with_points(std::span<const ExpiredHour> hours,
                                                StandIn wanted) {
  series::ReadSet& said = selection_.session.context.read_set;
  const bool by_fields = condition_ && condition_->contains(Expr::Kind::field);
  std::vector<InputRow> rows;
  points_.clear();
  for (const ExpiredHour& hour : hours) {
    for (const series::Rollup* const run : hour.runs) said.expired |= run->first.is_null();
    for (auto& [time, row] : points_of(hour, slots_.fields.columns.size(), wanted, range_.min)) {
      const Datum* const fields = points_.emplace_back(std::move(row)).data();
      if (time <= range_.max &&
          (!by_fields || holds(*condition_, {selection_.session.expired, fields, hour.tags})))
        rows.push_back({time, fields, hour.tags, hour.series});
    }
  }
  DUNLIN_TRY(selection_.session.check_time());
  rows.insert(rows.end(), readings_.begin(), readings_.end());
  std::ranges::stable_sort(rows, [this](const InputRow& a, const InputRow& b) {
    return mode_ == Mode::newest_first ? b.time < a.time : a.time < b.time;
  });
  return rows;
}

// The hours come in the order of the pass.
Result<void> Pass::add_hours(Track& track, std::span<const ExpiredHour> hours) {
  std::span<const InputRow> rest = readings_;
  while (!hours.empty()) {
    const std::int64_t time = hours[0].time;
    const auto earlier = std::ranges::find_if(rest, [&](const InputRow& row) {
      return (row.time >= time) != (mode_ == Mode::newest_first);
    });
    if (earlier != rest.begin()) DUNLIN_TRY(add_readings(track, {rest.begin(), earlier}));
    rest = {earlier, rest.end()};
    const auto later =
        std::ranges::find_if(hours, [&](const ExpiredHour& hour) { return hour.time != time; });
    for (auto hour = hours.begin(); hour != later; ++hour) DUNLIN_TRY(add_hour(track, *hour));
    if (track.call.reduce == Reduce::integral) add_areas(track, {hours.begin(), later});
    hours = {later, hours.end()};
  }
  return add_readings(track, rest);
}

Result<void> Pass::add_hour(Track& track, const ExpiredHour& hour) {
  using enum Reduce;
  const Call& call = track.call;
  const Reduce reduce = call.reduce;
  const bool is_end = reduce == first || reduce == last;
  const std::size_t width = slots_.fields.columns.size();
  if (selection_.plan.reads_beside || !call.among.empty()) {
    beside_ = row_of(hour.runs, width,
                     !is_end          ? StandIn::mean
                     : reduce == last ? StandIn::last
                                      : StandIn::first);
    beside_.insert(beside_.end(), hour.tags, hour.tags + slots_.tags.size());
  }
  const auto time_of = [&](const series::Rollup& run) {
    if (!is_end && selection_.plan.interval > 0) return hour.time;
    return std::min(nanos_of(reduce == last ? run.times.last : run.times.first), range_.max);
  };
  for (const series::Rollup* const run : hour.undecided) {
    if (!is_input(call, *run)) continue;
    // An end stays known if another value outranks this null.
    const Sample unknown{time_of(*run)};
    if (is_end) reducer_for(track, unknown, hour.time).add(unknown);
    if (!is_end) DUNLIN_TRY(selection_.add_unknown(track, hour.time));
  }
  // Of several values with one time, an end takes the first or the last that was written.
  const series::Rollup* end = nullptr;
  Runs runs, states;
  for (const series::Rollup* const run : hour.runs) {
    if (!is_input(call, *run)) continue;
    if (!serves(*run, reduce)) return selection_.add_unknown(track, hour.time);
    if (run->state) {
      states.push_back(run);
      continue;
    }
    if (end == nullptr || (reduce == last && run->times.last >= end->times.last)) end = run;
    if (reduce != integral) runs.push_back(run);
  }
  if (is_end && end != nullptr) runs = {end};
  runs.insert(runs.end(), states.begin(), states.end());
  for (const series::Rollup* const run : runs) {
    Sample sample{time_of(*run), reduce == last ? run->last : run->first};
    if (reduce >= min && reduce != percentile && !run->steady) {
      const Reduce extreme = reduce == min || reduce == bottom ? min : max;
      sample.value = reduce_totals(extreme, run->totals, track.type);
      if (run->first.kind == Type::boolean) sample.value = Datum::of_boolean(extreme == max);
    }
    if (sample.value.kind == Type::boolean && !call.takes(Type::boolean))
      sample.value.kind = Type::integer;
    if (call.input.cast > Cast::tag && !sample.value.is_null()) {
      sample.value = converted(sample.value, type_of(call.input.cast));
      if (sample.value.is_null()) continue;
    }
    if (selection_.plan.reads_beside || !call.among.empty()) {
      beside_[run->field] = sample.value;
      sample.beside = beside_.data();
    }
    if (!run->state) {
      reducer_for(track, sample, hour.time).merge(sample, *run);
      continue;
    }
    track.any_order = true;  // other series and later batches may have values among these
    run->spread({micros_of(range_.min), micros_of(range_.max)}, selection_.plan.buckets.bucket,
                [&](UtcMicros time) {
                  sample.time = nanos_of(time);
                  reducer_for(track, sample, sample.time).add(sample);
                });
    DUNLIN_TRY(selection_.check_limits());
  }
  return {};
}

// Adds the series of one hour to an integral. It draws one line through the values of all series,
// so its level is their mean.
void Pass::add_areas(Track& track, std::span<const ExpiredHour> hours) {
  Runs runs;
  for (const ExpiredHour& hour : hours) {
    std::ranges::copy_if(hour.runs, std::back_inserter(runs),
                         [&](const series::Rollup* run) { return is_input(track.call, *run); });
  }
  std::ranges::stable_sort(runs, {}, [](const series::Rollup* run) { return run->times.first; });
  const std::optional<series::Rollup> all = pooled(runs);
  if (all) runs = {&*all};
  for (const series::Rollup* const run : runs) {
    const Sample first{nanos_of(run->times.first), run->first};
    reducer_for(track, first, hours[0].time).merge(first, *run);
  }
}

// ---- readings ----

Result<void> Pass::select_readings(const series::Batch& batch) {
  const bool by_fields = condition_ && condition_->contains(Expr::Kind::field);
  const bool with_tags = !slots_.tags.empty();
  const std::size_t width = batch.fields.size();
  const Datum* tags = nullptr;
  readings_.reserve(batch.size());
  fields_.resize(batch.size() * width);
  for (std::size_t row = 0; row < batch.size(); ++row) {
    const series::Provenance& from = batch.from[row];
    // The start of the very first microsecond does not fit a signed number.
    const auto time =
        static_cast<std::int64_t>(static_cast<std::uint64_t>(batch.times[row]) * 1000 +
                                  static_cast<std::uint64_t>(from.nanos));
    if (with_tags && (row == 0 || from.series != batch.from[row - 1].series)) {
      DUNLIN_ASSIGN(tags, tags_of(from.series));
    }
    Datum* const fields = fields_.data() + row * width;
    for (std::size_t i = 0; i < width; ++i) fields[i] = batch.fields[i][row];
    if (by_fields && row % 64 == 0) DUNLIN_TRY(selection_.session.check_time());
    if (by_fields && !holds(*condition_, {selection_.session.expired, fields, tags})) continue;
    readings_.push_back({time, fields, tags, from.series});
  }
  return {};
}

Result<void> Pass::add_readings(Track& track, std::span<const InputRow> readings) {
  const bool with_beside = selection_.plan.reads_beside || !track.call.among.empty();
  const bool takes_text = track.call.takes(Type::text);
  const bool takes_booleans = track.call.takes(Type::boolean);
  const std::size_t known = track.samples.size();
  for (const InputRow& reading : readings) {
    Sample sample{reading.time,
                  evaluate(track.call.input, {selection_.session.expired, reading.fields})};
    if (sample.value.is_null() || (sample.value.kind == Type::text && !takes_text)) continue;
    if (is_outranked(readings, reading, track.call)) continue;
    // The hourly rollups also count a boolean among numbers as 0 or 1.
    if (sample.value.kind == Type::boolean && !takes_booleans) sample.value.kind = Type::integer;
    if (track.call.reduce == Reduce::none) {
      track.samples.push_back(sample);
      continue;
    }
    if (with_beside) {
      beside_.assign(reading.fields, reading.fields + slots_.fields.columns.size());
      beside_.insert(beside_.end(), reading.tags, reading.tags + slots_.tags.size());
      sample.beside = beside_.data();
      if (selection_.store.bytes() > kHeldBytesMax) break;
    }
    reducer_for(track, sample, sample.time).add(sample);
  }
  if (track.call.reduce == Reduce::none) {
    for (Transform& transform : track.transforms) transform.apply(track.samples, known);
  }
  return selection_.check_limits();
}

Result<bool> Pass::read_more() {
  readings_.clear();
  if (mode_ == Mode::totals) {
    for (Track* const track : tracks_) DUNLIN_TRY(add_totals(*track));
    return false;
  }
  if (mode_ == Mode::latest) add_latest();
  const auto has_value = [](const Track* track) { return track->bucket.has_value(); };
  const bool enough = can_end_early() && std::ranges::all_of(tracks_, has_value);
  DUNLIN_ASSIGN(const series::Batch* const batch,
                enough ? Result<const series::Batch*>(nullptr) : cursor_->next());
  if (batch == nullptr) {
    for (Track* const track : tracks_) finish_track(*track);
    return false;
  }
  DUNLIN_TRY(select_readings(*batch));
  if (!batch->rollups.empty()) {
    DUNLIN_TRY(add_expired(batch->rollups));
    return true;
  }
  for (Track* const track : tracks_) DUNLIN_TRY(add_readings(*track, readings_));
  return true;
}

Result<void> Pass::read_subqueries(const SubqueryScan::Take& take) {
  using Order = SubqueryScan::Order;
  const auto needs_order = [](const Track* track) {
    const Reduce reduce = track->call.reduce;
    return reduce == Reduce::none || reduce == Reduce::integral || reduce == Reduce::distinct;
  };
  Order order = mode_ == Mode::newest_first ? Order::newest_first : Order::oldest_first;
  if (!subqueries_->arrives_in(order) && !tracks_.empty() &&
      std::ranges::none_of(tracks_, needs_order))
    order = Order::any;
  for (Track* const track : tracks_) track->any_order = order == Order::any;
  const auto feed = [&](std::span<const InputRow> rows) -> Result<bool> {
    for (Track* const track : tracks_) DUNLIN_TRY(add_readings(*track, rows));
    return take(rows);
  };
  DUNLIN_TRY(subqueries_->read_group(order, feed));
  for (Track* const track : tracks_) finish_track(*track);
  return {};
}

Result<void> Pass::read_group(const SubqueryScan::Take& take) {
  if (subqueries_) return read_subqueries(take);
  while (true) {
    DUNLIN_ASSIGN(const bool has_more, read_more());
    DUNLIN_ASSIGN(const bool wants_more, take(readings_));
    if (!has_more || !wants_more) return {};
  }
}

}  // namespace dunlin::influxql
