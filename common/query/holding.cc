#include "common/query/holding.h"

namespace dunlin::query {

namespace {

constexpr int kHeldInputs = bit_of(Input::weighted) | bit_of(Input::states);

}  // namespace

bool Holding::accepts(const FieldCells::Shared& shared, const Rollup& rollup) {
  return !shared.layout.needs(Input::states) &&
         rollup.pause <= (shared.follows_rhythm() ? Rhythm::kSlotMicros : shared.hold);
}

// The private functions run only once there is a last value, which the check cannot see.
// NOLINTBEGIN(bugprone-unchecked-optional-access)

// ---- values ----

void Holding::add(const Batch& batch, std::size_t begin, std::size_t end) {
  const ValueColumn& column = batch.fields[cells_.field];
  for (std::size_t row = begin; row < end; ++row) {
    if (column.has(row)) {
      cells_.leave_hour(batch.times[row]);
      move_to({batch.times[row], batch.from[row], column[row]});
      row = add_close_values(batch, row, end);
    } else if (cells_.shared.computed && last_) {
      hold(last_->time, batch.times[row]);
      last_.reset();
    }
  }
  keep_text();
}

// The fast way through the numbers that follow `row` in its bucket without a long pause. Returns
// the last row that it has taken.
std::size_t Holding::add_close_values(const Batch& batch, std::size_t row, std::size_t end) {
  const FieldCells::Shared& shared = cells_.shared;
  const UtcMicros start = batch.times[row];
  if (shared.computed || cells_.needs(Input::states) || last_->time != start ||
      last_->value.kind == Datum::Kind::text || last_->value.is_null() ||
      !std::isfinite(last_->value.number()) || !shared.range.contains(start))
    return row;
  const ValueColumn& column = batch.fields[cells_.field];
  const UtcMicros* const times = batch.times.data();
  const UtcMicros until = std::min(cells_.layout.bucket_at(start).last, shared.range.last);
  const std::int64_t pause_max = std::min(shared.hold, Rhythm::kSilenceMicrosMin);
  const double first = last_->value.number();
  double area = 0, above_first = 0;
  std::size_t last = row, before = row;
  for (std::size_t next = row + 1; next < end && times[next] <= until; ++next) {
    const Datum value = column[next];
    if (value.is_null()) continue;
    const std::int64_t pause = times[next] - times[last];
    if (pause > pause_max || value.kind == Datum::Kind::text) break;
    area += above_first * static_cast<double>(pause);
    above_first = value.number() - first;
    rhythm_.add(times[next]);
    before = std::exchange(last, next);
  }
  if (last == row) return row;
  if (const auto micros = static_cast<double>(times[last] - start); micros > 0)
    cells_.held(cells_.cell_at(start)).add(first, micros, area);
  last_ = {times[last], batch.from[last], column[last]};
  rhythm_.follow(column[before], last_->time, last_->value);
  return last;
}

void Holding::add(const Rollup& rollup, UtcMicros at) {
  const Sample first{rollup.times.first, rollup.from, rollup.first};
  const Sample last{rollup.times.last, rollup.from, rollup.last};
  rollup.expired ? cells_.enter_hour(rollup, at) : cells_.leave_hour(first.time);
  if (rollup.single) {
    move_to(first);
    return keep_text();
  }
  const bool only_words = rollup.totals.count > 0 && rollup.totals.numbers == 0;
  if (only_words && cells_.shared.by_default) {  // they have no mean, and may be unknown
    if (!is_behind(first)) hold_until_value(first.time);
    return last_.reset();
  }
  const bool counts = cells_.counts(rollup, at);
  const bool whole = counts && !rollup.first.is_null() && !rollup.last.is_null();
  if (is_behind(first)) {
    add_overlapping(first, last);
  } else {
    hold_until_value(first.time);
    last_ = last;
    rhythm_.follow({}, rollup);
    if (whole && last.time > first.time) hold_within(rollup, at);
  }
  keep_text();
  if (counts && !whole) cells_.mark_unknown(rollup.times, kHeldInputs);
}

void Holding::finish(UtcMicros end) {
  if (!last_) return;
  hold_for_a_week(std::min(end, end_of_holding(std::max(end, cells_.shared.now))));
}

inline bool Holding::is_behind(const Sample& sample) const {
  return last_ && sample.time <= last_->time &&
         sample.from.order(sample.time) < last_->from.order(last_->time);
}

void Holding::move_to(const Sample& sample) {
  if (is_behind(sample)) return add_overlapping(sample, sample);
  hold_until_value(sample.time);
  rhythm_.follow(last_ ? last_->value : Datum(), sample.time, sample.value);
  last_ = sample;
}

// Adds values that lie among those of a rollup, so that their order is lost.
void Holding::add_overlapping(const Sample& first, const Sample& last) {
  cells_.mark_unknown({first.time, std::max(last.time, last_->time)}, kHeldInputs);
  rhythm_.add(last.time);
  if (!is_behind(last)) last_ = last;
}

// Makes the last value outlive its batch.
void Holding::keep_text() {
  if (!last_ || last_->value.kind != Datum::Kind::text || last_->value.data == text_.data()) return;
  text_.assign(last_->value.data, last_->value.data + last_->value.size);
  last_->value.data = text_.data();
}

// ---- between the values ----

UtcMicros Holding::end_of_holding(UtcMicros next) const {
  if (cells_.shared.computed) return next;
  if (!cells_.shared.follows_rhythm()) return std::min(next, last_->time + cells_.shared.hold);
  return rhythm_.end_of_holding(last_->time, next);
}

// Returns the end of the buckets that begin within a week after the last value.
UtcMicros Holding::end_of_week() const {
  const UtcMicros time = last_->time + 7 * kDayMicros;
  const TimeSpan range = cells_.shared.range;
  const UtcMicros last = cells_.layout.request.bucket > 0 ? cells_.layout.bucket_at(time).last
                         : time >= range.first            ? range.last
                                                          : time;
  return last + 1;
}

// Where nobody names an aggregate, a stray time or a retired sensor must not give rows for years.
void Holding::hold_for_a_week(UtcMicros until) {
  const bool is_cut = cells_.shared.by_default && until - last_->time > 7 * kDayMicros;
  hold(last_->time, is_cut ? std::min(until, end_of_week()) : until);
}

void Holding::hold_until_value(UtcMicros next) {
  if (!last_) return;
  const UtcMicros until = end_of_holding(next);
  hold_for_a_week(until);
  // The bucket of the next value has a row anyway.
  if (cells_.shared.by_default && until - last_->time > 7 * kDayMicros &&
      cells_.shared.range.contains(next))
    hold(std::max(end_of_week(), cells_.layout.bucket_at(next).first), until);
}

// Lets the last value hold for the time [from, until).
void Holding::hold(UtcMicros from, UtcMicros until) {
  const Datum& value = last_->value;
  if (value.is_null()) return cells_.mark_unknown({from, until - 1}, kHeldInputs);
  const std::optional<double> number = value.as_number();
  if (!number && cells_.shared.by_default) return;
  cells_.for_each_share(from, until, [&](std::size_t cell, UtcMicros begin, UtcMicros end) {
    const auto micros = static_cast<double>(end - begin);
    if (cells_.needs(Input::weighted)) cells_.held(cell).add(number, micros);
    if (cells_.needs(Input::states)) {
      cells_.layout.feed(cells_.group, cell, bit_of(Input::states),
                         [&](Accumulator& each) { each.hold(value, micros); });
    }
    if (!cells_.shared.computed || !cells_.layout.needs(Input::totals)) return;
    Totals& totals = cells_.group.totals[cell];
    totals.min = std::min(totals.min, number.value_or(0));
    totals.max = std::max(totals.max, number.value_or(0));
  });
}

// Lets the values of a rollup hold, except the last one.
void Holding::hold_within(const Rollup& rollup, UtcMicros at) {
  const auto span = static_cast<double>(rollup.times.last - rollup.times.first);
  const Totals& totals = rollup.totals;
  const std::int64_t limit = cells_.shared.hold;
  double micros = span;
  if (rollup.pause > limit) {  // only the longest pause is known, so this is an estimate
    micros = std::min(span - static_cast<double>(rollup.pause - limit),
                      static_cast<double>(totals.count - 1) * static_cast<double>(limit));
  }
  const bool words = rollup.first.kind == Datum::Kind::text;
  const std::size_t cell = cells_.cell_at(at);
  if (cells_.needs(Input::weighted)) {
    cells_.held(cell).add(words ? std::nullopt : std::optional(rollup.first.number()), micros,
                          rollup.area * (micros / span));
  }
  if (!cells_.needs(Input::states)) return;
  const auto hold_state = [&](const Datum& value, double share) {
    if (share <= 0) return;
    cells_.layout.feed(cells_.group, cell, bit_of(Input::states),
                       [&](Accumulator& each) { each.hold(value, share * micros); });
  };
  if (rollup.steady) return hold_state(rollup.first, 1);
  if (words || decimals_of(totals) != 0 || totals.max - totals.min != 1)
    return cells_.mark_unknown(rollup.times, bit_of(Input::states));
  // There are only two states, such as off and on, so the mean tells the share of each.
  const double level = rollup.first.number() + rollup.area / span;
  const auto state = [&](double number) {
    return rollup.first.kind == Datum::Kind::real ? Datum::of_real(number)
                                                  : Datum::of_integer(std::llround(number));
  };
  hold_state(state(totals.min), totals.max - level);
  hold_state(state(totals.max), level - totals.min);
}

// NOLINTEND(bugprone-unchecked-optional-access)

}  // namespace dunlin::query
