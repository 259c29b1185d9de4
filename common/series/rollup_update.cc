#include "common/series/rollup_update.h"

#include "common/series/counter.h"

namespace dunlin::query {

namespace {

// Applies `slope * value + offset` to a rollup. `to` has what that makes of first, last, min and
// max.
void calibrate(Rollup& run, double slope, double offset, const std::array<Datum, 4>& to) {
  const Totals old = run.totals;
  const auto count = static_cast<double>(old.numbers);
  const double min = std::min(to[2].number(), to[3].number());
  const double max = std::max(to[2].number(), to[3].number());
  const double sum = min == max ? min * count : slope * old.sum.value() + offset * count;
  run.totals = {old.count, old.numbers, min, max};
  const bool whole = decimals_of(old) == 0 && slope == std::trunc(slope) &&
                     offset == std::trunc(offset) && std::abs(sum) < 0x1p53;
  whole ? run.totals.sum.add(std::llround(sum), 0) : run.totals.sum.add(sum);
  run.first = to[0];
  run.last = to[1];
  run.area *= slope;
  run.squares *= slope * slope;
  // An offset changes which falls count as resets, and a factor where the unit vectors point.
  if (max <= 0 || (min > 0 && !is_reset(max, min))) {
    run.resets = 0;
  } else if (slope > 0 && run.resets >= 0 &&
             (offset == 0 || (offset > 0 && run.resets == 0 && old.min >= 0))) {
    run.resets *= slope;
  } else {
    run.resets = -1;
  }
  if (min == max) {
    run.direction = unit_vector(min) * count;
  } else if (run.direction && std::abs(std::abs(slope) - 1) < 1e-14) {
    run.direction = (slope > 0 ? *run.direction : std::conj(*run.direction)) * unit_vector(offset);
  } else {
    run.direction.reset();
  }
}

}  // namespace

bool RollupUpdate::shows_texts(std::size_t column) const {
  const std::string& type = step_.correction->columns[column].type;
  const Totals totals = hour_.totals(field_of(column));
  return (type == "TEXT" || type == "NUMERIC") && totals.count > 0 &&
         (totals.count > totals.numbers || shape_.fields[field_of(column)].type == FieldType::text);
}

// Returns the value of a column if all readings have the same.
std::optional<Value> RollupUpdate::constant(std::size_t column) const {
  using enum Correction::Column::Kind;
  const auto kind = step_.correction->columns[column].kind;
  if (kind == seq || (kind == time && hour_.times().first != hour_.times().last)) return {};
  if (kind == time) return hour_.times().first;
  if (kind != field || step_.fields[column] < 0 ||
      shape_.fields[field_of(column)].type == FieldType::tag)
    return of_series_(column);
  if (shows_texts(column)) return {};
  const Totals totals = hour_.totals(field_of(column));
  if (totals.numbers == 0) return Value();
  if (totals.numbers != hour_.readings || totals.min != totals.max ||
      std::abs(totals.min) >= 0x1p53)
    return {};
  return hour_.fields.at(field_of(column)).front().first.value();
}

bool RollupUpdate::are_constant(const std::set<std::size_t>& columns) const {
  return std::ranges::all_of(columns, [this](std::size_t i) { return constant(i).has_value(); });
}

// Returns whether it makes no difference if the readings without a column are selected too.
bool RollupUpdate::keeps_nulls(std::size_t column) const {
  const Totals totals = hour_.totals(field_of(column));
  return sql_.assignments.size() == 1 && sql_.assignments[0].column == column &&
         totals.count == totals.numbers;
}

Result<Reach> RollupUpdate::test() {
  bool all = sql_.only_ranges;
  for (const CorrectionSql::Ranges& ranges : sql_.ranges) {
    const Totals totals = hour_.totals(field_of(ranges.column));
    if (shows_texts(ranges.column) || of_series_(ranges.column) != Value()) {
      all = false;
      continue;
    }
    if (totals.numbers == 0 || !ranges.overlap(totals.min, totals.max)) return Reach::none;
    all = all && ranges.cover(totals.min, totals.max) &&
          (totals.numbers == hour_.readings || keeps_nulls(ranges.column));
  }
  if (all || !are_constant(sql_.tested)) return all ? Reach::all : Reach::some;
  std::vector<Value> values;
  DUNLIN_ASSIGN(const bool met,
                sql_.run([this](std::size_t i) { return constant(i).value_or(Value()); }, values));
  return met ? Reach::all : Reach::none;
}

// Returns what an assignment makes of a value of its field. A text comes without its characters.
Result<Datum> RollupUpdate::value_for(std::size_t assignment, const Datum& old) {
  const std::size_t column = sql_.assignments[assignment].column;
  DUNLIN_ASSIGN(const Value value, sql_.evaluate(assignment, [&](std::size_t i) {
    return i == column ? old.value() : constant(i).value_or(Value());
  }));
  const Datum found = Datum::of(value);
  if (!found.is_number()) return found.is_null() ? found : Datum::of_text("");
  const FieldType type = shape_.fields[field_of(column)].type;
  if (type == FieldType::decimal || type == FieldType::float64)
    return Datum::of_real(found.number());
  const std::optional<std::int64_t> whole = mantissa_of(found.number(), 0);
  return whole ? Datum::of_integer(*whole) : found;
}

Result<bool> RollupUpdate::assign(std::size_t assignment, std::vector<Rollup>& rollups) {
  const CorrectionSql::Assignment& rule = sql_.assignments[assignment];
  const FieldType type = shape_.fields[field_of(rule.column)].type;
  const bool reals = type == FieldType::decimal || type == FieldType::float64;
  double slope = 0, offset = 0;
  if (are_constant(rule.reads)) {
    const Value old = constant(rule.column).value_or(Value());
    DUNLIN_ASSIGN(const Datum value, value_for(assignment, Datum::of(old)));
    if (value.is_null()) {
      rollups.clear();
      return true;
    }
    // Only the field's own rollups could tell when the readings were.
    if (!value.is_number() || hour_.totals(field_of(rule.column)).numbers != hour_.readings)
      return false;
    offset = value.number();
  } else if (rule.line && (reals || !rule.truncates) && !shows_texts(rule.column)) {
    std::tie(slope, offset) = *rule.line;
  } else {
    return false;
  }
  std::erase_if(rollups, [](const Rollup& each) { return each.totals.numbers == 0; });
  for (Rollup& run : rollups) {
    std::array values{run.first, run.last, Datum::of_real(run.totals.min),
                      Datum::of_real(run.totals.max)};
    for (Datum& value : values) {
      DUNLIN_ASSIGN(value, value_for(assignment, slope == 0 ? run.first : value));
      if (!value.is_number() || !std::isfinite(value.number())) return false;
    }
    calibrate(run, slope, offset, values);
  }
  return true;
}

Result<bool> RollupUpdate::assign() {
  std::map<std::size_t, std::vector<Rollup>> changed;
  for (std::size_t i = 0; i < sql_.assignments.size(); ++i) {
    const std::size_t field = field_of(sql_.assignments[i].column);
    if (field >= shape_.fields.size()) {  // a preview's schema lacks the fields that it adds
      DUNLIN_ASSIGN(const Value value, sql_.evaluate(i, [this](std::size_t column) {
        return constant(column).value_or(Value());
      }));
      if (value != Value() || !are_constant(sql_.assignments[i].reads)) return false;
      continue;
    }
    if (hour_.fields.contains(field)) changed[field] = hour_.fields[field];
    DUNLIN_ASSIGN(const bool exact, assign(i, changed[field]));
    if (!exact) return false;
  }
  for (auto& [field, rollups] : changed) hour_.fields[field] = std::move(rollups);
  std::erase_if(hour_.fields, [](const auto& each) { return each.second.empty(); });
  return true;
}

Reach join_fields(RolledHour& hour, std::size_t from, std::size_t to) {
  if (!hour.fields.contains(from)) return Reach::none;
  if (hour.totals(to).count < hour.readings) {
    std::vector<Rollup>& both = hour.fields[to];
    for (const Rollup& each : hour.fields[from]) {
      if (std::ranges::any_of(both, std::bind_front(&TimeSpan::overlaps, each.times),
                              &Rollup::times))
        return Reach::some;
    }
    std::ranges::copy(hour.fields[from], std::back_inserter(both));
    std::ranges::stable_sort(both, {}, &Rollup::order);
  }
  hour.fields.erase(from);
  return Reach::all;
}

}  // namespace dunlin::query
