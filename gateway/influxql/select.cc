#include <algorithm>
#include <cmath>

#include "common/formats/text.h"
#include "gateway/influxql/pass.h"

namespace dunlin::influxql {

namespace {

bool limits_series(const Statement& statement) {
  return statement.series_limit > 0 || statement.series_offset > 0 ||
         std::ranges::any_of(statement.subqueries, limits_series);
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

  Result<void> start() {
    DUNLIN_TRY(session_.check_time());
    TimeRange& range = selection_.scope.range;
    range = range.within(plan_.where.range);
    if (plan_.interval > 0 && range.max == TimeRange::kOpenMax) range.max = session_.request.now;
    for (const std::string& key : plan_.group_by) selection_.scope.add_key(key);
    if (range.min > range.max) return {};
    if (!scope().bounds) selection_.scope.bounds = range_with(plan_.extra_buckets);
    if (plan_.subqueries.empty()) {
      selection_.measurement =
          &*std::ranges::lower_bound(plan_.measurements, scope().name, {}, &Measurement::name);
    }
    DUNLIN_TRY(plan_.calls.empty() ? prepare_readings() : prepare_tracks());
    for (const Expr& column : columns_) DUNLIN_TRY(check_types(column));
    for (auto& [key, pass] : passes_) DUNLIN_TRY(pass.next_group());
    return {};
  }

  const Scope& scope() const override { return selection_.scope; }

  const std::string* label() const override {
    if (statement_.series_limit > 0 &&
        series_ - statement_.series_offset >= statement_.series_limit)
      return nullptr;
    const std::string* next = nullptr;
    for (const auto& [key, pass] : passes_) {
      const std::string* const each = pass.label();
      if (each != nullptr && (next == nullptr || (*each < *next) != scope().reversed)) next = each;
    }
    return next;
  }

  Result<void> read_series(const Take& take) override {
    const std::string* const next = label();
    if (next == nullptr) return {};
    const std::string group = *next;
    take_ = &take;
    DUNLIN_TRY(answer_group(group));
    DUNLIN_TRY(selection_.check_weights(rows_with_values_));
    for (auto& [key, pass] : passes_) {
      if (pass.label() != nullptr && *pass.label() == group) DUNLIN_TRY(pass.next_group());
    }
    return {};
  }

 private:
  // ---- preparing ----

  Pass& pass_for(Pass::Mode mode, TimeRange range) {
    return passes_.try_emplace({mode, range.min, range.max}, selection_, mode, range).first->second;
  }

  Result<void> prepare_readings() {
    Pass& pass = pass_for(
        statement_.descending ? Pass::Mode::newest_first : Pass::Mode::oldest_first, scope().range);
    for (Expr& column : columns_) {
      pass.bind(column);
      find_shown(column);
    }
    slots_ = &pass.slots();
    if (shown_.empty()) passes_.clear();
    if (shown_.empty()) columns_.clear();
    return {};
  }

  void find_shown(const Expr& expr) {
    if (expr.kind == Expr::Kind::field) shown_.push_back(&expr);
    for (const Expr& arg : expr.args) find_shown(arg);
  }

  Result<void> prepare_tracks() {
    for (const Call& call : plan_.calls) {
      DUNLIN_TRY(session_.check_time());
      Track& track = selection_.tracks.emplace_back(Track{call});
      Expr input = call.input;
      Slots slots;
      selection_.bind(input, slots);
      if (input.kind != Expr::Kind::field) continue;
      track.column = slots.fields.columns[0];
      track.type = type_of_field(input, slots);
      if (!call.takes(track.type)) {
        return invalid("the field " + formats::excerpt(input.text) + " has " +
                       (track.type == Type::text ? "strings" : "booleans") +
                       ", but the function needs numbers; count(), first() and last() take any");
      }
      track.range = range_for(call);
      Pass& pass = pass_for(Pass::mode_for(selection_, track), track.range);
      pass.add(track);
      if (!plan_.reads_beside) continue;
      for (Expr& column : columns_) pass.bind(column);
      slots_ = &pass.slots();
    }
    if (passes_.size() > 8) return {Errc::too_large, "the functions are nested too deeply"};
    return {};
  }

  Type type_of_field(const Expr& field, const Slots& slots) const {
    if (field.cast > Cast::tag) return type_of(field.cast);
    return selection_.type_of_column(slots.fields.columns[field.slot]);
  }

  // Returns the range with some more buckets before it, in the order of the statement.
  TimeRange range_with(std::int64_t buckets) const {
    TimeRange range = scope().range;
    std::int64_t& end = statement_.descending ? range.max : range.min;
    std::int64_t moved = statement_.descending ? plan_.interval : -plan_.interval;
    if (__builtin_mul_overflow(moved, buckets, &moved) || __builtin_add_overflow(end, moved, &end))
      end = statement_.descending ? TimeRange::kOpenMax : TimeRange::kOpenMin;
    return range;
  }

  // A function of consecutive buckets also reads the bucket before the range.
  TimeRange range_for(const Call& call) const {
    const auto sums = std::ranges::count(call.steps, Step::Kind::cumulative_sum, &Step::kind);
    return range_with(std::ssize(call.steps) - sums).within(*scope().bounds);
  }

  // Returns the type of a column, or an error if it calculates with what is no number.
  Result<Type> check_types(const Expr& expr) const {
    if (expr.kind == Expr::Kind::text) return Type::text;
    if (expr.kind == Expr::Kind::field) return type_of_field(expr, *slots_);
    if (expr.kind == Expr::Kind::track)
      return plan_.calls[expr.slot].result_type(selection_.tracks[expr.slot].type);
    const bool of_bits = expr.kind == Expr::Kind::operation && expr.op >= Op::bit_and;
    Type widest = expr.value.kind;
    for (const Expr& arg : expr.args) {
      DUNLIN_ASSIGN(const Type type, check_types(arg));
      if (type == Type::text || type == (of_bits ? Type::real : Type::boolean)) {
        return invalid(of_bits ? "type error: &, | and ^ need integers or booleans"
                               : "type error: only numbers can be calculated with");
      }
      widest = std::max(widest, type);
    }
    return widest;
  }

  // Returns the number of fill() in the type of a track.
  Datum number_for(Type type) const {
    if (statement_.fill != Fill::number) return {};
    if (type == Type::text) return Datum::of_text("");
    if (type == Type::boolean) return Datum::of_boolean(false);
    return type == Type::null ? statement_.fill_value : converted(statement_.fill_value, type);
  }

  // ---- answering ----

  Result<void> answer_group(const std::string& group) {
    DUNLIN_TRY(session_.check_time());
    rows_ = 0;
    group_done_ = false;
    selection_.store.clear();
    selection_.hourly = {};
    selection_.hourly_rows = rows_with_values_ = 0;
    for (Track& track : selection_.tracks) {
      track.samples.clear();
      track.unknown.clear();
      track.transforms = std::vector<Transform>(track.call.steps.begin(), track.call.steps.end());
    }
    values_.assign(selection_.tracks.size(), {});
    if (plan_.calls.empty() && statement_.fill != Fill::null) {
      fillers_.clear();
      for (const std::size_t column : slots_->fields.columns)
        fillers_.push_back(number_for(selection_.type_of_column(column)));
      filler_texts_.resize(fillers_.size());
    }
    // Rows that belong to single readings go out while the scan runs.
    const bool streams =
        passes_.size() == 1 && std::ranges::all_of(plan_.calls, [](const Call& call) {
          return call.reduce == Reduce::none;
        });
    const auto write_part = [&](std::span<const InputRow> rows) -> Result<bool> {
      if (streams) DUNLIN_TRY(plan_.calls.empty() ? write_readings(rows) : write_tracks());
      return !group_done_;
    };
    for (auto& [key, pass] : passes_) {
      if (pass.label() != nullptr && *pass.label() == group)
        DUNLIN_TRY(pass.read_group(write_part));
    }
    if (streams) return {};
    for (Track& track : selection_.tracks) DUNLIN_TRY(complete(track));
    return write_tracks();
  }

  // Fills the empty buckets of a track, puts it into the statement's order, and transforms it.
  Result<void> complete(Track& track) {
    const Reduce reduce = track.call.reduce;
    if (reduce == Reduce::none) return {};
    for (const Sample& each : track.samples) {
      if (each.value.is_null()) DUNLIN_TRY(selection_.add_unknown(track, each.time));
    }
    const bool fills = plan_.interval > 0 && statement_.fill != Fill::none &&
                       reduce != Reduce::distinct && reduce != Reduce::integral &&
                       reduce < Reduce::top;
    if (fills && !track.samples.empty())
      DUNLIN_TRY(add_empty_buckets(track.samples, plan_.buckets, track.range));
    drop_expired_buckets(track);
    if (statement_.descending) std::ranges::reverse(track.samples);
    if (fills) {
      const bool counts = reduce == Reduce::count || reduce == Reduce::count_distinct;
      fill_samples(track.samples, statement_.fill,
                   counts && statement_.fill == Fill::null
                       ? Datum::of_integer(0)
                       : number_for(track.call.reduced_type(track.type)));
    }
    for (Transform& transform : track.transforms) transform.apply(track.samples);
    if (fills || plan_.calls.size() > 1) add_unknown_buckets(track);
    return selection_.check_limits();
  }

  // Removes the buckets that rollups cannot answer, and the empty ones within expired hours.
  void drop_expired_buckets(Track& track) const {
    if (track.unknown.empty() && selection_.hourly.empty()) return;
    const UtcMicros from = micros_of(track.range.min);
    std::erase_if(track.samples, [&](const Sample& each) {
      return track.unknown.contains(selection_.bucket_of(each.time)) ||
             (each.value.is_null() &&
              selection_.hourly.covers(plan_.buckets.bucket_at(micros_of(each.time)), from));
    });
  }

  // Shows the buckets that rollups cannot answer as null, whatever the fill.
  void add_unknown_buckets(Track& track) const {
    if (track.unknown.empty()) return;
    const std::int64_t whole = track.range.min == TimeRange::kOpenMin ? 0 : track.range.min;
    for (const std::int64_t start : track.unknown)
      track.samples.push_back({plan_.interval > 0 ? start : whole, Datum::of_real(std::nan(""))});
    std::ranges::stable_sort(track.samples, {}, &Sample::time);
    if (statement_.descending) std::ranges::reverse(track.samples);
  }

  // Applies fill() to the missing fields of a plain row.
  const Datum* filled(const Datum* fields) {
    if (fillers_.empty()) return fields;
    values_.assign(fields, fields + fillers_.size());
    // A filler must not hide the value in the second column of a field.
    for (const Expr* const field : shown_) {
      if (values_[field->slot].is_null() && !field->args.empty() &&
          field->args[0].kind == Expr::Kind::field)
        values_[field->slot] = fields[field->args[0].slot];
    }
    for (std::size_t i = 0; i < values_.size(); ++i) {
      if (values_[i].is_null()) {
        values_[i] = fillers_[i];
      } else if (statement_.fill == Fill::previous) {
        fillers_[i] = values_[i].kind == Type::text
                          ? Datum::of_text(filler_texts_[i].assign(values_[i].text()))
                          : values_[i];
      }
    }
    return values_.data();
  }

  Result<void> write_readings(std::span<const InputRow> readings) {
    for (const InputRow& reading : readings) {
      if (group_done_) break;
      const auto has_value = [&](const Expr* field) {
        return !reading.fields[field->slot].is_null();
      };
      // A row of a subquery counts even if it has no value to show.
      if (selection_.measurement == nullptr || std::ranges::any_of(shown_, has_value))
        DUNLIN_TRY(
            write_row(reading.time, {session_.expired, filled(reading.fields), reading.tags}));
    }
    return session_.check_time();
  }

  // Writes and removes the samples of all tracks. Samples of one time share a row.
  Result<void> write_tracks() {
    std::deque<Track>& tracks = selection_.tracks;
    next_.assign(tracks.size(), 0);
    while (!group_done_) {
      const Sample* first = nullptr;
      for (std::size_t i = 0; i < tracks.size(); ++i) {
        if (next_[i] == tracks[i].samples.size()) continue;
        const Sample& sample = tracks[i].samples[next_[i]];
        if (first == nullptr || (sample.time < first->time) != statement_.descending)
          first = &sample;
      }
      if (first == nullptr) break;
      for (std::size_t i = 0; i < tracks.size(); ++i) {
        const std::vector<Sample>& samples = tracks[i].samples;
        const bool has = next_[i] < samples.size() && samples[next_[i]].time == first->time;
        const Datum value = has ? samples[next_[i]++].value : Datum();
        if (!value.is_null()) {
          values_[i] = value;
        } else if (statement_.fill != Fill::previous) {
          values_[i] = number_for(tracks[i].call.result_type(tracks[i].type));
        }
      }
      DUNLIN_TRY(write_row(first->time, row_beside(first->beside)));
    }
    for (Track& track : tracks) track.samples.clear();
    return {};
  }

  Row row_beside(const Datum* beside) {
    if (!plan_.reads_beside) return {session_.expired, nullptr, nullptr, values_.data()};
    if (beside != nullptr)
      return {session_.expired, beside, beside + slots_->fields.columns.size(), values_.data()};
    beside_.resize(slots_->tags.size());  // the tags of an empty bucket are null
    return {session_.expired, nullptr, beside_.data(), values_.data()};
  }

  // Applies the limits and offsets of rows and series.
  Result<void> write_row(std::int64_t time, const Row& row) {
    if (rows_ == 0) {
      group_done_ = ++series_ <= statement_.series_offset;
      if (group_done_) return {};
    }
    if (++rows_ % 256 == 0) DUNLIN_TRY(session_.check_time());
    if (rows_ <= statement_.offset) return {};
    for (std::size_t i = 0; i < columns_.size(); ++i) row_[i] = evaluate(columns_[i], row);
    if (!std::ranges::all_of(row_, &Datum::is_null)) rows_with_values_ += 1;
    DUNLIN_ASSIGN(const bool wants_more, (*take_)(time, row_));
    group_done_ = !wants_more || rows_ - statement_.offset == statement_.limit;
    return {};
  }

  Selection selection_;
  const Statement& statement_;
  const Plan& plan_;
  Session& session_;
  std::vector<Expr> columns_;       // bound to `slots_`
  const Slots* slots_ = nullptr;    // null if the columns have only tracks
  std::vector<const Expr*> shown_;  // the fields in the columns; a row needs one of them
  std::map<std::tuple<Pass::Mode, std::int64_t, std::int64_t>, Pass> passes_;

  const Take* take_ = nullptr;
  std::int64_t series_ = 0, rows_ = 0;  // how many there were, including the skipped ones
  std::size_t rows_with_values_ = 0;    // of the current group
  bool group_done_ = false;
  std::vector<std::size_t> next_;  // the next sample of each track
  std::vector<Datum> values_, beside_, row_;
  std::vector<Datum> fillers_;  // by slot; empty unless plain rows have a fill()
  std::vector<std::string> filler_texts_;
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
  Scope scope{.reversed = statement.descending && !limits_series(statement)};
  std::vector<std::string> names(plan.series_names.begin(), plan.series_names.end());
  if (scope.reversed) std::ranges::reverse(names);
  const auto write = [&session](std::int64_t time, std::span<const Datum> row) -> Result<bool> {
    DUNLIN_TRY(session.out.add_row(time, row));
    return true;
  };
  for (const std::string& name : names) {
    scope.name = name;
    session.subquery_runs = 0;
    DUNLIN_ASSIGN(const auto cursor, ResultCursor::open(plan, scope, session));
    while (const std::string* const label = cursor->label()) {
      session.out.begin_series(name, cursor->scope().tags_of(*label), plan.names);
      DUNLIN_TRY(cursor->read_series(write));
    }
  }
  return {};
}

}  // namespace dunlin::influxql
