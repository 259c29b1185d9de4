#include "gateway/influxql/rollups.h"

#include <algorithm>
#include <cmath>

namespace dunlin::influxql {

namespace {

using series::Rollup;

bool differs(const Datum& before, const Datum& value) {
  return before.is_null() || is_less(before, value) || is_less(value, before);
}

// The values of one field in some rollups.
struct FieldValues {
  series::Totals totals;
  Datum first, last;
  bool known = true;   // no rollup lacks its first value
  bool steady = true;  // all values are `first`
  bool states = true;  // the rollups have each change of a state

  void add(const Rollup& run) {
    if (totals.count == 0) first = run.first;
    last = run.last;
    totals.add(run.totals);
    known = known && !run.first.is_null();
    steady = steady && run.steady && !is_less(first, last) && !is_less(last, first);
    states = states && run.state;
  }
  bool has_range() const { return known && totals.count > 0 && totals.numbers == totals.count; }
  Datum typed(double number) const {
    if (first.kind == Type::boolean) return Datum::of_boolean(number != 0);
    return first.kind == Type::integer && std::abs(number) < 0x1p53
               ? Datum::of_integer(std::llround(number))
               : Datum::of_real(number);
  }
  Datum stand_in(StandIn wanted) const {
    if (wanted == StandIn::last) return last;
    if (has_range() && wanted >= StandIn::min)
      return typed(wanted == StandIn::min ? totals.min : totals.max);
    if (!has_range() || first.kind == Type::boolean) return first;
    if (wanted == StandIn::sum) return reduce_totals(Reduce::sum, totals, first.kind);
    return wanted == StandIn::first || steady ? first : typed(totals.mean());
  }
};

std::vector<FieldValues> values_of(const Runs& runs, std::size_t width) {
  std::vector<FieldValues> fields(width);
  for (const Rollup* const run : runs) fields[run->field].add(*run);
  return fields;
}

// Tests a condition for all readings of some rollups at once.
class RangeTest {
 public:
  RangeTest(std::vector<FieldValues> fields, const std::function<bool()>& expired,
            const Datum* tags)
      : fields_(std::move(fields)), expired_(expired), tags_(tags) {
    for (const FieldValues& each : fields_) {
      const bool ranges = !each.steady && each.has_range();
      low_.push_back(ranges ? each.typed(each.totals.min) : each.first);
      high_.push_back(ranges ? each.typed(each.totals.max) : each.first);
      readings_ = std::max(readings_, each.totals.count);
    }
  }

  // Returns nothing if the readings may differ.
  std::optional<bool> result_of(const Expr& condition) const {
    const bool is_operation = condition.kind == Expr::Kind::operation;
    if (is_operation && condition.op >= Op::all) {
      const bool decisive = condition.op == Op::any;
      std::optional<bool> result = !decisive;
      for (const Expr& arg : condition.args) {
        const std::optional<bool> one = result_of(arg);
        if (one == decisive) return decisive;
        if (!one) result.reset();
      }
      return result;
    }
    const bool at_low = holds(condition, {expired_, low_.data(), tags_});
    const auto is_sparse = [this](const FieldValues& of) {
      return of.totals.count > 0 && of.totals.count < readings_;
    };
    if (at_low && uses(condition, is_sparse)) return std::nullopt;
    if (!uses(condition, [](const FieldValues& of) { return !of.steady; })) return at_low;
    if (!is_operation || condition.op < Op::equal || condition.op > Op::greater_equal)
      return std::nullopt;
    const bool left = condition.args[0].kind == Expr::Kind::field;
    const Expr &field = condition.args[left ? 0 : 1], &other = condition.args[left ? 1 : 0];
    if (field.kind != Expr::Kind::field || other.contains(Expr::Kind::field) ||
        !fields_[field.slot].has_range() ||
        at_low != holds(condition, {expired_, high_.data(), tags_}))
      return std::nullopt;
    const Datum limit = evaluate(other, {expired_, nullptr, tags_});
    const series::Totals& totals = fields_[field.slot].totals;
    const bool between =
        limit.is_number() && limit.number() > totals.min && limit.number() < totals.max;
    return between ? std::nullopt : std::optional(at_low);
  }

 private:
  bool uses(const Expr& expr, const std::function<bool(const FieldValues&)>& test) const {
    return (expr.kind == Expr::Kind::field && test(fields_[expr.slot])) ||
           std::ranges::any_of(expr.args, [&](const Expr& arg) { return uses(arg, test); });
  }

  const std::vector<FieldValues> fields_;
  const std::function<bool()>& expired_;
  const Datum* const tags_;
  std::vector<Datum> low_, high_;
  std::uint64_t readings_ = 0;
};

}  // namespace

std::vector<ExpiredHour> hours_of(std::span<const Rollup> rollups) {
  const auto key = [](const Rollup* run) { return std::pair(run->time(), run->from.series); };
  Runs all;
  for (const Rollup& each : rollups) all.push_back(&each);
  std::ranges::stable_sort(all, {},
                           [&](const Rollup* run) { return std::pair(key(run), run->order()); });
  std::vector<ExpiredHour> hours;
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (i == 0 || key(all[i]) != key(all[i - 1]))
      hours.push_back({nanos_of(series::start_of_hour(all[i]->times.first)), all[i]->from.series});
    hours.back().runs.push_back(all[i]);
  }
  return hours;
}

bool has_only_states(const ExpiredHour& hour, bool each_reading) {
  std::map<std::size_t, Datum> before;
  return std::ranges::all_of(hour.runs, [&](const Rollup* run) {
    const bool changes = differs(std::exchange(before[run->field], run->first), run->first);
    return run->state && (!each_reading || (run->single && changes));
  });
}

void select_runs(const Expr& condition, const series::ChosenFields& fields,
                 const std::function<bool()>& expired, ExpiredHour& hour) {
  // The rollups of different fields end at different times, so only whole hours compare.
  const bool one_field =
      std::ranges::count(fields.columns, fields.columns[0]) == std::ssize(fields.columns);
  const Runs all = std::exchange(hour.runs, {});
  for (auto begin = all.begin(), end = begin; begin != all.end(); begin = end) {
    while (end != all.end() && (!one_field || (*end)->times == (*begin)->times)) ++end;
    const std::optional<bool> result =
        RangeTest(values_of({begin, end}, fields.columns.size()), expired, hour.tags)
            .result_of(condition);
    if (result == false) continue;
    Runs& out = result ? hour.runs : hour.undecided;
    out.insert(out.end(), begin, end);
  }
}

std::vector<Datum> row_of(const Runs& runs, std::size_t width, StandIn wanted) {
  std::vector<Datum> row;
  for (const FieldValues& each : values_of(runs, width)) row.push_back(each.stand_in(wanted));
  return row;
}

std::map<std::int64_t, std::vector<Datum>> points_of(const ExpiredHour& hour, std::size_t width,
                                                     StandIn wanted, std::int64_t from) {
  std::map<std::int64_t, std::vector<Datum>> points;
  const auto row_at = [&](std::int64_t time) -> auto& {
    return points.try_emplace(time, width).first->second;
  };
  const std::vector<FieldValues> fields = values_of(hour.runs, width);
  std::vector<Datum> shown(width);
  std::int64_t start = hour.time;
  for (const Rollup* const run : hour.runs) {
    Datum& before = shown[run->field];
    if (!fields[run->field].states) continue;
    const std::int64_t time = std::max(nanos_of(run->times.first), from);
    if (run->times.first == hour.runs[0]->times.first) start = time;
    if (differs(before, run->first)) row_at(time)[run->field] = before = run->first;
  }
  for (std::size_t i = 0; i < width; ++i) {
    if (!fields[i].states) row_at(start)[i] = fields[i].stand_in(wanted);
  }
  return points;
}

std::optional<Rollup> pooled(const Runs& runs) {
  Rollup all;
  bool overlap = false;
  for (const Rollup* const run : runs) {
    overlap = overlap || run->times.first < all.times.last;
    all.times.extend(run->times);
    all.totals.add(run->totals);
  }
  all.first = all.last = Datum::of_real(all.totals.mean());
  return overlap ? std::optional(all) : std::nullopt;
}

}  // namespace dunlin::influxql
