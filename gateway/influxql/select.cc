// Answers a SELECT from its Plan.
//
// run_select() opens one Selector for each measurement, and a statement opens one for each of its
// subqueries. The Selector first prepares its passes. A pass is one scan of the measurement, or of
// the subqueries. Then it answers one group of GROUP BY at a time, in one of two ways:
//
//   - A statement without functions has one pass. Each reading becomes a row.
//   - Otherwise each call, such as derivative(mean(x)), has a track, which collects the call's
//     samples. The Selector fills the empty buckets of each track and transforms it. Then it joins
//     the tracks by time into rows.
//
// All passes deliver their groups in the order of their labels. So the Selector can merge them, and
// holds only the samples of one group. A group with rows becomes a series of the answer.
#include <algorithm>
#include <cmath>

#include "common/formats/text.h"
#include "gateway/influxql/pass.h"

namespace dunlin::influxql {

namespace {

bool limits_series(const Statement& statement) {
  if (statement.series_limit > 0 || statement.series_offset > 0) return true;
  return std::ranges::any_of(statement.subqueries, limits_series);
}

// Returns whether fill() applies to a function. These four leave their empty buckets out.
bool takes_fill(Reduce reduce) {
  return reduce != Reduce::distinct && reduce != Reduce::integral && reduce != Reduce::top &&
         reduce != Reduce::bottom;
}

Error unfit_field(const std::string& name, Type type) {
  const char* const values = type == Type::text ? "strings" : "booleans";
  return invalid("the field " + formats::excerpt(name) + " has " + values +
                 ", but the function needs numbers; count(), first() and last() take any");
}

// Answers a SELECT for one measurement, group by group.
class Selector final : public ResultCursor {
 public:
  Selector(const Plan& plan, Scope outer, Session& session)
      : selection_{plan, session, std::move(outer)},
        statement_(plan.statement),
        plan_(plan),
        session_(session),
        columns_(plan.columns),
        row_(plan.columns.size()) {}

  // Prepares the passes, and moves each to its first group.
  Result<void> start() {
    DUNLIN_TRY(session_.check_time());
    narrow_scope();
    // Without passes, the result has no series.
    if (scope().range.min > scope().range.max) return {};
    // The outermost statement sets the bounds, and its subqueries inherit them.
    if (!scope().bounds) selection_.scope.bounds = range_with(plan_.extra_buckets);
    if (plan_.subqueries.empty()) {
      const auto found =
          std::ranges::lower_bound(plan_.measurements, scope().name, {}, &Measurement::name);
      selection_.measurement = &*found;
    }

    if (has_calls()) {
      DUNLIN_TRY(prepare_tracks());
    } else {
      prepare_readings();
    }
    for (const Expr& column : columns_) DUNLIN_TRY(check_types(column));
    for (auto& [key, pass] : passes_) DUNLIN_TRY(pass.next_group());
    return {};
  }

  const Scope& scope() const override { return selection_.scope; }

  // A pass may lack some groups of the others. The next group has the first of their labels.
  const std::string* label() const override {
    if (has_reached_series_limit()) return nullptr;
    const std::string* first = nullptr;
    for (const auto& [key, pass] : passes_) {
      const std::string* const each = pass.label();
      if (each == nullptr) continue;
      if (first == nullptr || (scope().reversed ? *each >= *first : *each < *first)) first = each;
    }
    return first;
  }

  Result<void> read_series(const Take& take) override {
    const std::string* const next = label();
    if (next == nullptr) return {};
    const std::string group = *next;  // a copy, because the label changes when its pass moves on
    take_ = &take;
    DUNLIN_TRY(answer_group(group));
    DUNLIN_TRY(selection_.check_weights(rows_with_values_));
    for (auto& [key, pass] : passes_) {
      if (is_at(pass, group)) DUNLIN_TRY(pass.next_group());
    }
    return {};
  }

 private:
  // Calls that need the same kind of scan over the same range share a pass.
  struct PassKey {
    Pass::Mode mode;
    std::int64_t min, max;
    auto operator<=>(const PassKey&) const = default;
  };

  static bool is_at(const Pass& pass, const std::string& group) {
    return pass.label() != nullptr && *pass.label() == group;
  }

  bool has_calls() const { return !plan_.calls.empty(); }
  bool has_buckets() const { return plan_.interval > 0; }

  bool has_reached_series_limit() const {
    if (statement_.series_limit <= 0) return false;
    return series_seen_ - statement_.series_offset >= statement_.series_limit;
  }

  // ---- preparing ----

  // Adds the statement's own range and tags to those that it has inherited.
  void narrow_scope() {
    TimeRange& range = selection_.scope.range;
    range = range.within(plan_.where.range);
    // Buckets need an end. As in InfluxDB, they end now unless the statement says otherwise.
    if (has_buckets() && range.max == TimeRange::kOpenMax) range.max = session_.request.now;
    for (const std::string& key : plan_.group_by) selection_.scope.add_key(key);
  }

  Pass& pass_for(Pass::Mode mode, TimeRange range) {
    const PassKey key{mode, range.min, range.max};
    return passes_.try_emplace(key, selection_, mode, range).first->second;
  }

  // Prepares the single pass of a statement without functions.
  void prepare_readings() {
    const Pass::Mode mode =
        statement_.descending ? Pass::Mode::newest_first : Pass::Mode::oldest_first;
    Pass& pass = pass_for(mode, scope().range);
    for (Expr& column : columns_) {
      pass.bind(column);
      find_shown_fields(column);
    }
    slots_ = &pass.slots();
    // A row needs a value of some field. So a statement that shows only tags has no rows.
    if (shown_fields_.empty()) {
      passes_.clear();
      columns_.clear();
    }
  }

  void find_shown_fields(const Expr& expr) {
    if (expr.kind == Expr::Kind::field) shown_fields_.push_back(&expr);
    for (const Expr& arg : expr.args) find_shown_fields(arg);
  }

  Result<void> prepare_tracks() {
    // Each pass is a scan of its own, and each depth of nested functions may need another range.
    constexpr std::size_t kPassesMax = 8;
    for (const Call& call : plan_.calls) {
      DUNLIN_TRY(session_.check_time());
      DUNLIN_TRY(add_track(call));
    }
    if (passes_.size() > kPassesMax)
      return {Errc::too_large, "the functions are nested too deeply"};
    return {};
  }

  // Gives a call its track, and the track a pass that feeds it.
  Result<void> add_track(const Call& call) {
    Track& track = selection_.tracks.emplace_back(Track{call});
    // The choice of the pass depends on the input's type, so we bind a copy of the input first.
    Expr input = call.input;
    Slots slots;
    selection_.bind(input, slots);
    // The track stays empty if there is no such field. The columns still refer to it by its place.
    if (input.kind != Expr::Kind::field) return {};

    track.column = slots.fields.columns[0];
    track.type = type_of_field(input, slots);
    if (!call.takes(track.type)) return unfit_field(input.text, track.type);
    track.range = range_for(call);
    Pass& pass = pass_for(Pass::mode_for(selection_, track), track.range);
    pass.add(track);

    // In SELECT max(x), y the other columns show the reading that the function has selected.
    if (plan_.reads_beside) {
      for (Expr& column : columns_) pass.bind(column);
      slots_ = &pass.slots();
    }
    return {};
  }

  Type type_of_field(const Expr& field, const Slots& slots) const {
    const bool casts_to_type = field.cast > Cast::tag;  // such as x::integer, but not x::field
    if (casts_to_type) return type_of(field.cast);
    return selection_.type_of_column(slots.fields.columns[field.slot]);
  }

  // Returns the range with some more buckets before it, in the order of the statement. If that
  // overflows, the range becomes open on that side.
  TimeRange range_with(std::int64_t buckets) const {
    const bool descending = statement_.descending;
    TimeRange range = scope().range;
    std::int64_t& start = descending ? range.max : range.min;
    const std::int64_t step = descending ? plan_.interval : -plan_.interval;
    std::int64_t shift = 0;
    const bool overflows = __builtin_mul_overflow(step, buckets, &shift) ||
                           __builtin_add_overflow(start, shift, &start);
    if (overflows) start = descending ? TimeRange::kOpenMax : TimeRange::kOpenMin;
    return range;
  }

  // A function of consecutive buckets, such as derivative(), also reads the bucket before the
  // range. Only cumulative_sum() does not, because its sum begins with the range.
  TimeRange range_for(const Call& call) const {
    const auto sums = std::ranges::count(call.steps, Step::Kind::cumulative_sum, &Step::kind);
    const std::int64_t earlier_buckets = std::ssize(call.steps) - sums;
    return range_with(earlier_buckets).within(*scope().bounds);
  }

  // Returns the type of a column, or an error if it calculates with what is no number.
  Result<Type> check_types(const Expr& expr) const {
    if (expr.kind == Expr::Kind::text) return Type::text;
    if (expr.kind == Expr::Kind::field) return type_of_field(expr, *slots_);
    if (expr.kind == Expr::Kind::track) {
      const Type input_type = selection_.tracks[expr.slot].type;
      return plan_.calls[expr.slot].result_type(input_type);
    }

    // A literal has its own type. Anything else has the widest type among its operands.
    const bool is_bitwise = expr.kind == Expr::Kind::operation && expr.op >= Op::bit_and;
    Type widest = expr.value.kind;
    for (const Expr& arg : expr.args) {
      DUNLIN_ASSIGN(const Type type, check_types(arg));
      if (is_bitwise && (type == Type::text || type == Type::real))
        return invalid("type error: &, | and ^ need integers or booleans");
      if (!is_bitwise && (type == Type::text || type == Type::boolean))
        return invalid("type error: only numbers can be calculated with");
      widest = std::max(widest, type);
    }
    return widest;
  }

  // Returns the value of fill(NUMBER) in the type of a track or field. Other fills give null.
  Datum fill_value_for(Type type) const {
    if (statement_.fill != Fill::number) return {};
    if (type == Type::text) return Datum::of_text("");
    if (type == Type::boolean) return Datum::of_boolean(false);
    if (type == Type::null) return statement_.fill_value;
    return converted(statement_.fill_value, type);
  }

  // ---- groups ----

  Result<void> answer_group(const std::string& group) {
    DUNLIN_TRY(session_.check_time());
    begin_group();
    const bool streams = can_stream();
    const auto write_part = [&](std::span<const InputRow> rows) -> Result<bool> {
      if (streams) DUNLIN_TRY(has_calls() ? write_tracks() : write_readings(rows));
      return !group_done_;  // LIMIT ends the scan early
    };
    for (auto& [key, pass] : passes_) {
      if (is_at(pass, group)) DUNLIN_TRY(pass.read_group(write_part));
    }
    if (streams) return {};
    for (Track& track : selection_.tracks) DUNLIN_TRY(complete(track));
    return write_tracks();
  }

  // Forgets the previous group, so that no transform or fill() carries its values over.
  void begin_group() {
    rows_seen_ = 0;
    rows_with_values_ = 0;
    group_done_ = false;
    selection_.store.clear();
    selection_.hourly = {};
    selection_.hourly_rows = 0;
    for (Track& track : selection_.tracks) {
      const std::vector<Step>& steps = track.call.steps;
      track.samples.clear();
      track.unknown.clear();
      track.transforms = std::vector<Transform>(steps.begin(), steps.end());
    }
    values_.assign(selection_.tracks.size(), {});

    if (!has_calls() && statement_.fill != Fill::null) {
      fillers_.clear();
      for (const std::size_t column : slots_->fields.columns)
        fillers_.push_back(fill_value_for(selection_.type_of_column(column)));
      filler_texts_.resize(fillers_.size());
    }
  }

  // Returns whether rows can go out while the scan runs, so that a group of any size fits into
  // memory. Each row must belong to a single reading, and no later pass may add to it.
  bool can_stream() const {
    if (passes_.size() != 1) return false;
    const auto reduces = [](const Call& call) { return call.reduce != Reduce::none; };
    return std::ranges::none_of(plan_.calls, reduces);
  }

  // ---- tracks ----

  // Fills the empty buckets of a track, puts it into the statement's order, and transforms it.
  Result<void> complete(Track& track) {
    // Without a reducer, the pass has ordered and transformed the samples already.
    const Reduce reduce = track.call.reduce;
    if (reduce == Reduce::none) return {};

    // The empty buckets are not there yet, so a null sample is one that rollups cannot answer.
    for (const Sample& each : track.samples) {
      if (each.value.is_null()) DUNLIN_TRY(selection_.add_unknown(track, each.time));
    }
    // A track without any sample gets no buckets, so a group without values has no rows.
    const bool fills = has_buckets() && statement_.fill != Fill::none && takes_fill(reduce);
    if (fills && !track.samples.empty())
      DUNLIN_TRY(add_empty_buckets(track.samples, plan_.buckets, track.range));
    drop_expired_buckets(track);

    // fill(previous) and the transforms follow the order of the statement.
    if (statement_.descending) std::ranges::reverse(track.samples);
    if (fills) fill_samples(track.samples, statement_.fill, empty_bucket_value(track));
    for (Transform& transform : track.transforms) transform.apply(track.samples);

    // The unknown buckets return last, so that no fill or transform sees them. Beside other tracks
    // they are always needed, because write_tracks() would fill a sample that is missing.
    if (fills || plan_.calls.size() > 1) add_unknown_buckets(track);
    return selection_.check_limits();
  }

  // Returns what fill(null) and fill(NUMBER) put into an empty bucket.
  Datum empty_bucket_value(const Track& track) const {
    const Reduce reduce = track.call.reduce;
    const bool counts = reduce == Reduce::count || reduce == Reduce::count_distinct;
    if (counts && statement_.fill == Fill::null) return Datum::of_integer(0);
    return fill_value_for(track.call.reduced_type(track.type));
  }

  // Removes the buckets that rollups cannot answer, and the empty ones within expired hours.
  // Another bucket has the values of such an hour, so a fill would invent further ones.
  void drop_expired_buckets(Track& track) const {
    if (track.unknown.empty() && selection_.hourly.empty()) return;
    const UtcMicros range_start = micros_of(track.range.min);
    std::erase_if(track.samples, [&](const Sample& each) {
      if (track.unknown.contains(selection_.bucket_of(each.time))) return true;
      if (!each.value.is_null()) return false;
      const TimeSpan bucket = plan_.buckets.bucket_at(micros_of(each.time));
      return selection_.hourly.covers(bucket, range_start);
    });
  }

  // Shows the buckets that rollups cannot answer as null, whatever the fill. They get NaN, which
  // the answer shows as null, but which write_tracks() does not replace.
  void add_unknown_buckets(Track& track) const {
    if (track.unknown.empty()) return;
    // Without GROUP BY time(), the only row has the start of the range as its time.
    const bool is_open = track.range.min == TimeRange::kOpenMin;
    const std::int64_t range_start = is_open ? 0 : track.range.min;
    for (const std::int64_t bucket_start : track.unknown) {
      const std::int64_t time = has_buckets() ? bucket_start : range_start;
      track.samples.push_back({time, Datum::of_real(std::nan(""))});
    }
    std::ranges::stable_sort(track.samples, {}, &Sample::time);
    if (statement_.descending) std::ranges::reverse(track.samples);
  }

  // Writes and removes the samples of all tracks. Samples of one time share a row.
  Result<void> write_tracks() {
    next_sample_.assign(selection_.tracks.size(), 0);
    while (!group_done_) {
      const Sample* const first = first_unwritten_sample();
      if (first == nullptr) break;
      take_samples_at(first->time);
      DUNLIN_TRY(write_row(first->time, row_of_tracks(first->beside)));
    }
    for (Track& track : selection_.tracks) track.samples.clear();
    return {};
  }

  // Returns the sample of any track that comes next in the statement's order, or null at the end.
  const Sample* first_unwritten_sample() const {
    const std::deque<Track>& tracks = selection_.tracks;
    const Sample* first = nullptr;
    for (std::size_t i = 0; i < tracks.size(); ++i) {
      if (next_sample_[i] == tracks[i].samples.size()) continue;
      const Sample& sample = tracks[i].samples[next_sample_[i]];
      if (first == nullptr || comes_first(sample, *first)) first = &sample;
    }
    return first;
  }

  bool comes_first(const Sample& sample, const Sample& other) const {
    return statement_.descending ? sample.time >= other.time : sample.time < other.time;
  }

  // Puts the value of each track at a time into `values_`, and moves past these samples. A track
  // without a value gets the fill. For fill(previous), `values_` still has the previous value.
  void take_samples_at(std::int64_t time) {
    const std::deque<Track>& tracks = selection_.tracks;
    for (std::size_t i = 0; i < tracks.size(); ++i) {
      const Track& track = tracks[i];
      std::size_t& next = next_sample_[i];
      Datum value;
      if (next < track.samples.size() && track.samples[next].time == time) {
        value = track.samples[next].value;
        ++next;
      }
      if (!value.is_null()) {
        values_[i] = value;
      } else if (statement_.fill != Fill::previous) {
        values_[i] = fill_value_for(track.call.result_type(track.type));
      }
    }
  }

  // Returns the row of `values_`. `beside` has the fields and then the tags of the selected
  // reading. It is null for an empty bucket, whose fields and tags are all null.
  Row row_of_tracks(const Datum* beside) {
    Row row{.expired = session_.expired, .tracks = values_.data()};
    if (!plan_.reads_beside) return row;
    if (beside != nullptr) {
      row.fields = beside;
      row.tags = beside + slots_->fields.columns.size();
    } else {
      null_tags_.resize(slots_->tags.size());
      row.tags = null_tags_.data();
    }
    return row;
  }

  // ---- readings ----

  Result<void> write_readings(std::span<const InputRow> readings) {
    // A row of a subquery counts even if it has no value to show.
    const bool of_subqueries = selection_.measurement == nullptr;
    for (const InputRow& reading : readings) {
      if (group_done_) break;
      if (!of_subqueries && !has_shown_value(reading)) continue;
      const Row row{session_.expired, filled(reading.fields), reading.tags};
      DUNLIN_TRY(write_row(reading.time, row));
    }
    return session_.check_time();
  }

  bool has_shown_value(const InputRow& reading) const {
    for (const Expr* const field : shown_fields_) {
      if (!reading.fields[field->slot].is_null()) return true;
    }
    return false;
  }

  // Applies fill() to the missing fields of a plain row. The result is valid until the next call.
  const Datum* filled(const Datum* fields) {
    if (fillers_.empty()) return fields;
    values_.assign(fields, fields + fillers_.size());
    // If a field is null, its argument counts (Expr::Kind::field). A filler must not hide that.
    for (const Expr* const field : shown_fields_) {
      if (!values_[field->slot].is_null() || field->args.empty()) continue;
      const Expr& fallback = field->args[0];
      if (fallback.kind == Expr::Kind::field) values_[field->slot] = fields[fallback.slot];
    }
    for (std::size_t slot = 0; slot < values_.size(); ++slot) {
      if (values_[slot].is_null()) {
        values_[slot] = fillers_[slot];
      } else if (statement_.fill == Fill::previous) {
        remember_filler(slot, values_[slot]);
      }
    }
    return values_.data();
  }

  void remember_filler(std::size_t slot, const Datum& value) {
    if (value.kind != Type::text) {
      fillers_[slot] = value;
      return;
    }
    // The text of a row is valid only during the call that delivers it, so we keep a copy.
    filler_texts_[slot].assign(value.text());
    fillers_[slot] = Datum::of_text(filler_texts_[slot]);
  }

  // ---- rows ----

  // Computes the columns of a row and passes it on. Applies OFFSET, LIMIT and SOFFSET.
  Result<void> write_row(std::int64_t time, const Row& row) {
    constexpr std::int64_t kRowsPerTimeCheck = 256;
    // SLIMIT and SOFFSET count only series with rows, so a series begins with its first row.
    if (rows_seen_ == 0) {
      ++series_seen_;
      group_done_ = series_seen_ <= statement_.series_offset;
      if (group_done_) return {};
    }
    ++rows_seen_;
    if (rows_seen_ % kRowsPerTimeCheck == 0) DUNLIN_TRY(session_.check_time());
    if (rows_seen_ <= statement_.offset) return {};

    for (std::size_t i = 0; i < columns_.size(); ++i) row_[i] = evaluate(columns_[i], row);
    if (!std::ranges::all_of(row_, &Datum::is_null)) rows_with_values_ += 1;
    DUNLIN_ASSIGN(const bool wants_more, (*take_)(time, row_));
    // Without LIMIT, the limit is 0, which this number never equals.
    const std::int64_t rows_written = rows_seen_ - statement_.offset;
    group_done_ = !wants_more || rows_written == statement_.limit;
    return {};
  }

  Selection selection_;
  const Statement& statement_;
  const Plan& plan_;
  Session& session_;

  // start() sets these members.
  std::vector<Expr> columns_;              // bound to `slots_`
  const Slots* slots_ = nullptr;           // null if the columns have only tracks
  std::vector<const Expr*> shown_fields_;  // the fields in the columns; a row needs one of them
  std::map<PassKey, Pass> passes_;

  std::int64_t series_seen_ = 0;  // includes those that SOFFSET has skipped

  // These members describe the current group.
  const Take* take_ = nullptr;
  std::int64_t rows_seen_ = 0;  // includes those that OFFSET has skipped
  std::size_t rows_with_values_ = 0;
  bool group_done_ = false;                // no further row is wanted
  std::vector<std::size_t> next_sample_;   // for each track, its first unwritten sample
  std::vector<Datum> fillers_;             // by slot; empty unless plain rows have a fill()
  std::vector<std::string> filler_texts_;  // owns the texts of `fillers_`

  // All rows reuse these buffers.
  std::vector<Datum> values_;  // the values of the tracks, or the filled fields of a reading
  std::vector<Datum> null_tags_;
  std::vector<Datum> row_;  // the computed columns
};

}  // namespace

Result<std::unique_ptr<ResultCursor>> ResultCursor::open(const Plan& plan, Scope outer,
                                                         Session& session) {
  auto selector = std::make_unique<Selector>(plan, std::move(outer), session);
  DUNLIN_TRY(selector->start());
  return std::unique_ptr<ResultCursor>(std::move(selector));
}

Result<void> run_select(const Statement& statement, Session& session) {
  DUNLIN_ASSIGN(const Plan plan, make_plan(statement, session));
  // ORDER BY time DESC also reverses the series, unless SLIMIT or SOFFSET counts them.
  Scope scope{.reversed = statement.descending && !limits_series(statement)};
  std::vector<std::string> names(plan.series_names.begin(), plan.series_names.end());
  if (scope.reversed) std::ranges::reverse(names);

  const auto write = [&session](std::int64_t time, std::span<const Datum> row) -> Result<bool> {
    DUNLIN_TRY(session.out.add_row(time, row));
    return true;
  };
  for (const std::string& name : names) {
    scope.name = name;
    session.subquery_runs = 0;  // their limit holds for each measurement
    DUNLIN_ASSIGN(const auto cursor, ResultCursor::open(plan, scope, session));
    while (const std::string* const label = cursor->label()) {
      session.out.begin_series(name, cursor->scope().tags_of(*label), plan.names);
      DUNLIN_TRY(cursor->read_series(write));
    }
  }
  return {};
}

}  // namespace dunlin::influxql
