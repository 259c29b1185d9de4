#include <algorithm>

#include "common/ingest/formats/text.h"
#include "common/query/influxql/pass.h"

namespace dunlin::influxql {

namespace {

// Returns the type of a track's values before its steps.
Type reduced_type(const Track& track) {
  using enum Reduce;
  const Reduce reduce = track.call.reduce;
  if (reduce == count || reduce == count_distinct) return Type::integer;
  if (reduce == mean || reduce == stddev || reduce == median || reduce == integral)
    return Type::real;
  return track.type;
}

Type result_type(const Track& track) {
  Type type = reduced_type(track);
  for (const Step& step : track.call.steps) {
    if (step.kind == Step::Kind::elapsed) type = Type::integer;
    if (step.kind == Step::Kind::derivative || step.kind == Step::Kind::moving_average)
      type = Type::real;
  }
  return type;
}

// Answers a SELECT for one measurement, group by group.
class Selector {
 public:
  Selector(const Statement& statement, const Plan& plan, const Measurement& measurement,
           Session& session)
      : selection_{statement, plan, measurement, session},
        statement_(statement),
        plan_(plan),
        session_(session),
        columns_(plan.columns),
        row_(plan.columns.size()) {}

  Result<void> run() {
    DUNLIN_TRY(plan_.calls.empty() ? prepare_readings() : prepare_tracks());
    for (const Expr& column : columns_) DUNLIN_TRY(check_types(column));
    for (auto& [key, pass] : passes_) DUNLIN_TRY(pass.next_group());
    while (statement_.series_limit == 0 ||
           series_ - statement_.series_offset < statement_.series_limit) {
      const std::string* next = nullptr;
      for (const auto& [key, pass] : passes_) {
        const std::string* const label = pass.label();
        if (label != nullptr &&
            (next == nullptr || (*label < *next) != statement_.reverses_series()))
          next = label;
      }
      if (next == nullptr) break;
      const std::string label = *next;
      DUNLIN_TRY(answer_group(label));
      for (auto& [key, pass] : passes_) {
        if (pass.label() != nullptr && *pass.label() == label) DUNLIN_TRY(pass.next_group());
      }
    }
    return {};
  }

 private:
  // ---- preparing ----

  Pass& pass_for(Pass::Mode mode, TimeRange range) {
    return passes_.try_emplace({mode, range.min, range.max}, selection_, mode, range).first->second;
  }

  Result<void> prepare_readings() {
    Pass& pass =
        pass_for(statement_.descending ? Pass::Mode::newest_first : Pass::Mode::oldest_first,
                 plan_.where.range);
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
      selection_.measurement.bind(input, slots);
      if (input.kind != Expr::Kind::field) continue;
      track.column = slots.fields.columns[0];
      track.type = type_of_field(input, slots);
      if (!call.takes(track.type)) {
        return invalid("the field " + excerpt(input.text) + " has " +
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
    return *selection_.measurement.types_of(slots.fields.columns[field.slot]).rbegin();
  }

  // A function of consecutive buckets also reads the bucket before the range.
  TimeRange range_for(const Call& call) const {
    TimeRange range = plan_.where.range;
    std::int64_t& end = statement_.descending ? range.max : range.min;
    const std::int64_t step = statement_.descending ? plan_.interval : -plan_.interval;
    for (const Step& each : call.steps) {
      std::int64_t moved = 0;
      if (each.kind != Step::Kind::cumulative_sum && !__builtin_add_overflow(end, step, &moved))
        end = moved;
    }
    return range;
  }

  // Returns the type of a column, or an error if it calculates with what is no number.
  Result<Type> check_types(const Expr& expr) const {
    if (expr.kind == Expr::Kind::text) return Type::text;
    if (expr.kind == Expr::Kind::field) return type_of_field(expr, *slots_);
    if (expr.kind == Expr::Kind::track) return result_type(selection_.tracks[expr.slot]);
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

  Result<void> answer_group(const std::string& label) {
    DUNLIN_TRY(session_.check_time());
    label_ = &label;
    rows_ = 0;
    group_done_ = false;
    selection_.store.clear();
    for (Track& track : selection_.tracks) {
      track.samples.clear();
      track.transforms = std::vector<Transform>(track.call.steps.begin(), track.call.steps.end());
    }
    values_.assign(selection_.tracks.size(), {});
    // Rows that belong to single readings go out while the scan runs.
    const bool streams = std::ranges::all_of(
        plan_.calls, [](const Call& call) { return call.reduce == Reduce::none; });
    for (auto& [key, pass] : passes_) {
      if (pass.label() == nullptr || *pass.label() != label) continue;
      for (bool more = true; more && !group_done_;) {
        DUNLIN_ASSIGN(more, pass.read_more());
        if (streams) DUNLIN_TRY(plan_.calls.empty() ? write_readings(pass) : write_tracks());
      }
    }
    if (streams) return {};
    for (Track& track : selection_.tracks) DUNLIN_TRY(complete(track));
    return write_tracks();
  }

  // Fills the empty buckets of a track, puts it into the statement's order, and transforms it.
  Result<void> complete(Track& track) {
    const Reduce reduce = track.call.reduce;
    if (reduce == Reduce::none || track.samples.empty()) return {};
    const bool fills = plan_.interval > 0 && statement_.fill != Fill::none &&
                       reduce != Reduce::distinct && reduce != Reduce::integral &&
                       reduce < Reduce::top;
    if (fills) DUNLIN_TRY(add_empty_buckets(track.samples, plan_.buckets, track.range));
    if (statement_.descending) std::ranges::reverse(track.samples);
    if (fills) {
      const bool counts = reduce == Reduce::count || reduce == Reduce::count_distinct;
      fill_samples(track.samples, statement_.fill,
                   counts && statement_.fill == Fill::null ? Datum::of_integer(0)
                                                           : number_for(reduced_type(track)));
    }
    for (Transform& transform : track.transforms) transform.apply(track.samples);
    return selection_.check_limits();
  }

  Result<void> write_readings(const Pass& pass) {
    for (const Pass::Reading& reading : pass.readings()) {
      if (group_done_) break;
      const auto has_value = [&](const Expr* field) {
        return !reading.fields[field->slot].is_null();
      };
      if (std::ranges::any_of(shown_, has_value))
        DUNLIN_TRY(write_row(reading.time, {session_.expired, reading.fields, reading.tags}));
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
          values_[i] = number_for(result_type(tracks[i]));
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
      session_.out.begin_series(selection_.measurement.name(), selection_.tags_of(*label_),
                                plan_.names);
    }
    if (++rows_ % 256 == 0) DUNLIN_TRY(session_.check_time());
    if (rows_ <= statement_.offset) return {};
    group_done_ = rows_ - statement_.offset == statement_.limit;
    for (std::size_t i = 0; i < columns_.size(); ++i) row_[i] = evaluate(columns_[i], row);
    return session_.out.add_row(time, row_);
  }

  Selection selection_;
  const Statement& statement_;
  const Plan& plan_;
  Session& session_;
  std::vector<Expr> columns_;       // bound to `slots_`
  const Slots* slots_ = nullptr;    // null if the columns have only tracks
  std::vector<const Expr*> shown_;  // the fields in the columns; a row needs one of them
  std::map<std::tuple<Pass::Mode, std::int64_t, std::int64_t>, Pass> passes_;

  const std::string* label_ = nullptr;
  std::int64_t series_ = 0, rows_ = 0;  // how many there were, including the skipped ones
  bool group_done_ = false;
  std::vector<std::size_t> next_;  // the next sample of each track
  std::vector<Datum> values_, beside_, row_;
};

}  // namespace

Result<void> run_select(const Statement& statement, Session& session) {
  DUNLIN_ASSIGN(std::vector<Measurement> all, Measurement::find(statement, session));
  DUNLIN_ASSIGN(const Plan plan, make_plan(statement, all, session));
  if (plan.where.range.min > plan.where.range.max) return {};
  if (statement.reverses_series()) std::ranges::reverse(all);
  for (const Measurement& measurement : all) {
    DUNLIN_TRY(session.check_time());
    DUNLIN_TRY(Selector(statement, plan, measurement, session).run());
  }
  return {};
}

}  // namespace dunlin::influxql
