#include "common/query/influxql/pass.h"

#include <algorithm>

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

// Returns whether a call that reads readings can use the rollups of the deleted ones.
bool takes_rollups(const Selection& selection, const Track* track) {
  using enum Reduce;
  return std::ranges::count(std::array{first, last, min, max, stddev}, track->call.reduce) > 0 &&
         is_plain(selection, track->call);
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

Result<void> Pass::start() {
  const Plan& plan = selection_.plan;
  for (Track* const track : tracks_) {
    if (track->call.reduce != Reduce::none && mode_ != Mode::totals)
      track->reducer = make_reducer(*track);
  }
  if (selection_.measurement == nullptr) {
    Scope scope = selection_.scope;
    scope.range = range_;
    return subqueries_.emplace(plan, selection_.session)
        .open(std::move(scope), slots_.fields.columns);
  }
  query::SeriesRequest request = selection_.measurement->request(
      range_, condition_ ? &*condition_ : nullptr, slots_,
      [this](const auto&, const SeriesTags& tags) { return selection_.scope.label_of(tags); });
  request.reversed = selection_.scope.reversed;
  series::Snapshot& context = selection_.session.context;
  if (mode_ == Mode::totals) {
    request.bucket = plan.buckets.bucket;
    request.offset = plan.buckets.offset;
    request.zone = plan.buckets.zone;
    scan_.emplace(context, std::move(request), slots_.fields);
    return {};
  }
  using enum series::SeriesCursor::Order;
  const auto order = mode_ == Mode::latest         ? latest
                     : mode_ == Mode::newest_first ? newest_first
                                                   : oldest_first;
  const bool expired =
      std::ranges::any_of(tracks_, std::bind_front(takes_rollups, std::cref(selection_)));
  const bool plain_rows = std::ranges::all_of(
      tracks_, [](const Track* track) { return track->call.reduce == Reduce::none; });
  if (!plain_rows && mode_ != Mode::latest && !can_end_early())
    DUNLIN_TRY(series::note_twins(context, request, slots_.fields, false));
  cursor_.emplace(
      context, std::move(request), slots_.fields,
      series::SeriesCursor::Hints{.order = order, .expired = expired, .plain_rows = plain_rows});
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

void Pass::add_totals(Track& track) const {
  const Reduce reduce = track.call.reduce;
  track.samples.reserve(totals_->buckets.size());
  for (const auto& [start, cell] : totals_->buckets) {
    const series::Totals& totals = totals_->totals[cell + track.call.input.slot];
    if ((reduce == Reduce::count ? totals.count : totals.numbers) == 0) continue;
    track.samples.push_back({selection_.plan.interval > 0 ? nanos_of(start) : start_of(range_),
                             reduce_totals(reduce, totals, track.type)});
  }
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
      reducer_for(*track, sample).add(sample);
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

void Pass::enter_bucket(Track& track, const Sample& sample) const {
  if (track.any_order) {
    park(track);
  } else {
    finish_bucket(track, &sample);
  }
  track.bucket = {start_of(range_), TimeRange::kOpenMax};
  if (selection_.plan.interval > 0) {
    const auto [first, last] = selection_.plan.buckets.bucket_at(micros_of(sample.time));
    track.bucket = {nanos_of(first), nanos_of(last + 1)};
  }
  if (track.reducer) return;
  track.reducer = std::move(track.parked[track.bucket->start].reducer);
  if (track.reducer) track.parked_bytes -= track.reducer->bytes();
  if (!track.reducer) track.reducer = make_reducer(track);
}

inline Reducer& Pass::reducer_for(Track& track, const Sample& sample) const {
  if (!track.bucket || (selection_.plan.interval > 0 &&
                        (sample.time >= track.bucket->end || sample.time < track.bucket->start)))
    enter_bucket(track, sample);
  return *track.reducer;
}

// Returns whether a rollup has numbers, and lies in the range and in one bucket.
bool Pass::is_whole(const series::Rollup& rollup) const {
  const Plan& plan = selection_.plan;
  const auto [first, last] = rollup.times;
  return !rollup.first.is_null() && nanos_of(first) >= range_.min && nanos_of(last) <= range_.max &&
         (plan.interval == 0 || last <= plan.buckets.bucket_at(first).last);
}

void Pass::add_rollup(Track& track, const series::Rollup& rollup) {
  const Plan& plan = selection_.plan;
  const Reduce reduce = track.call.reduce;
  const Sample first{nanos_of(rollup.times.first), rollup.first};
  const Sample last{nanos_of(rollup.times.last), rollup.last};
  Sample sample = reduce == Reduce::last ? last : first;
  const double extreme = reduce == Reduce::min ? rollup.totals.min : rollup.totals.max;
  if ((reduce == Reduce::min || reduce == Reduce::max) && extreme != first.value.number()) {
    sample.value = first.value.kind == Type::boolean
                       ? Datum::of_boolean(extreme != 0)
                       : reduce_totals(reduce, rollup.totals, track.type);
    if (plan.keeps_times()) {
      selection_.session.context.read_set.warn(
          Warning::Code::approximate,
          "Retention has left only hourly rollups, so the time may be up to an hour early for the "
          "extreme of",
          track.call.input.text);
    }
  }
  Reducer& reducer = reducer_for(track, sample);
  reduce == Reduce::stddev ? reducer.merge(rollup.moments()) : reducer.add(sample);
}

void Pass::add_rollups(Track& track, std::span<const series::Rollup> rollups) {
  if (rollups.empty()) return;
  const bool usable = takes_rollups(selection_, &track), last = track.call.reduce == Reduce::last;
  track.any_order |= usable;  // the readings of the batch may come before them
  std::set<std::pair<std::uint32_t, UtcMicros>> seen;  // for the rule of is_outranked()
  for (std::size_t i = 0; i < rollups.size(); ++i) {
    const series::Rollup& each = rollups[last ? rollups.size() - 1 - i : i];
    if (usable && each.field != track.call.input.slot) continue;
    const bool outranked =
        (last || track.call.reduce == Reduce::first) &&
        !seen.emplace(each.from.series, last ? each.times.last : each.times.first).second;
    if (!usable || !is_whole(each)) {
      selection_.session.context.read_set.expired = true;
    } else if (!outranked) {
      add_rollup(track, each);
    }
  }
}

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
      const auto [known, fresh] = series_.try_emplace(from.series);
      if (fresh) {
        const series::Series& series = cursor_->series(from.series);
        DUNLIN_TRY(known->second.tags.read({series.log->node, series.log->name, series.tags},
                                           *selection_.measurement));
        known->second.tags.select(slots_.tags, known->second.values);
      }
      tags = known->second.values.data();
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
    if (!track.reducer) {
      track.samples.push_back(sample);
      continue;
    }
    if (with_beside) {
      beside_.assign(reading.fields, reading.fields + slots_.fields.columns.size());
      beside_.insert(beside_.end(), reading.tags, reading.tags + slots_.tags.size());
      sample.beside = beside_.data();
      if (selection_.store.bytes() > kHeldBytesMax) break;
    }
    reducer_for(track, sample).add(sample);
  }
  if (!track.reducer) {
    for (Transform& transform : track.transforms) transform.apply(track.samples, known);
  }
  return selection_.check_limits();
}

Result<bool> Pass::read_more() {
  readings_.clear();
  if (mode_ == Mode::totals) {
    for (Track* const track : tracks_) {
      add_totals(*track);
      DUNLIN_TRY(selection_.check_limits());
    }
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
  for (Track* const track : tracks_) {
    add_rollups(*track, batch->rollups);
    DUNLIN_TRY(add_readings(*track, readings_));
  }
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
