#include "common/query/counter_state.h"

#include <charconv>

#include "common/base/time/wall_clock.h"

namespace dunlin::query {

namespace {

// Returns the time at which the step of a counter counts. A reading at the very start of a bucket
// ends the bucket before.
UtcMicros time_of_step(UtcMicros from, UtcMicros to) {
  return std::max(from, to - 1);
}

}  // namespace

CounterState::CounterState(const FieldCells& cells, const Series& series)
    : cells_(cells),
      log_(*series.log),
      tags_(series.tags),
      marks_(cells.shared.counters->marks_of(series, cells.field)) {}

void CounterState::add_neighbours(Selector& selector, SeriesCursor::Hints& hints) {
  // The steps across both ends of the range count in part. Whether one is a jump depends on the
  // steps beside it, and whether a value is an outlier on its neighbours, which may be outliers
  // too.
  constexpr std::size_t kValuesAround = 6;
  if (!is_open_end(selector.time_max)) selector.time_max += 1;
  hints.before = hints.after = {kValuesAround};
  hints.silent_series = true;
}

void CounterState::add(const Batch& batch, std::size_t begin, std::size_t end) {
  const ValueColumn& column = batch.fields[cells_.field];
  for (std::size_t row = begin; row < end; ++row) {
    if (!column.has(row)) continue;
    cells_.leave_hour(batch.times[row]);
    add_value({batch.times[row], batch.from[row]}, column[row]);
  }
}

void CounterState::add(const Rollup& rollup, UtcMicros at) {
  rollup.expired ? cells_.enter_hour(rollup, at) : cells_.leave_hour(rollup.times.first);
  if (rollup.single) return add_value({rollup.times.first, rollup.from}, rollup.first);
  const bool counts = cells_.counts(rollup, at);
  const bool whole = counts && !rollup.first.is_null() && !rollup.last.is_null();
  add_sequence(rollup, at, whole);
  if (counts && (!whole || rollup.resets < 0))
    cells_.mark_unknown(rollup.times, bit_of(Input::counter));
}

void CounterState::finish() {
  accept_pending();
  flush_rise();
  warn_of_spreading();
}

inline bool CounterState::is_behind(const Moment& next) const {
  return last_ && next.time <= last_->time &&
         next.from.order(next.time) < last_->from.order(last_->time);
}

inline void CounterState::add_value(const Moment& when, const Datum& value) {
  if (is_behind(when)) return add_overlapping(when.time, when, value, value, value.is_number());
  last_ = when;
  if (const auto number = value.as_number()) count({when.time, number, value.decimals});
}

// Moves over a rollup of several values. It is `whole` if it is known and counts in one bucket.
void CounterState::add_sequence(const Rollup& rollup, UtcMicros at, bool whole) {
  const TimeSpan times = rollup.times;
  const bool words = rollup.first.kind == Datum::Kind::text;
  if (is_behind({times.first, rollup.from})) {
    return add_overlapping(times.first, {times.last, rollup.from}, rollup.first, rollup.last,
                           whole && !words && rollup.resets == 0);
  }
  last_ = {times.last, rollup.from};
  if (words) return;
  const auto counted = [&rollup](UtcMicros time, const Datum& end) {
    return CounterValue{time, rollup.resets < 0 ? std::nullopt : end.as_number(), end.decimals};
  };
  count(counted(times.first, rollup.first));
  accept_pending();
  accepted_ = counted(times.last, rollup.last);
  ends_rollup_ = true;
  if (rollup.resets != 0 || rollup.first.as_number() != accepted_->number) {
    earlier_.reset();
    other_ = 0;  // no excursion begins within a rollup
  } else {
    earlier_ = accepted_->number;
  }
  steady_.reset();
  if (!whole || rollup.resets < 0) return;
  const double from = rollup.first.number(), to = rollup.last.number();
  const auto micros = static_cast<double>(times.last - times.first);
  if (rollup.resets == 0) steady_ = std::minmax(from, to);
  double amount = to - from + rollup.resets;
  for (const ExchangeMark& mark : marks_) {
    if (mark.jump && mark.touches(times))
      amount = times.contains(mark.times) ? amount - *mark.jump : 0;
  }
  add_rise(at, {amount, micros, rollup.first.decimals});
  if (rollup.pause > 0) steps_.add({micros / static_cast<double>(rollup.pause), amount, micros});
}

// Adds values that lie among those of a rollup, so that their order is lost. The increase does not
// depend on that order if all values are too close to each other for a reset.
void CounterState::add_overlapping(UtcMicros begin, const Moment& end, const Datum& first,
                                   const Datum& last, bool steady) {
  if (steady && steady_) {
    steady_ = std::pair(std::min({steady_->first, first.number(), last.number()}),
                        std::max({steady_->second, first.number(), last.number()}));
  }
  if (!steady || (steady_ && is_reset(steady_->second, steady_->first))) steady_.reset();
  if (!steady_ && last_)
    cells_.mark_unknown({begin, std::max(end.time, last_->time)}, bit_of(Input::counter));
  if (is_behind(end)) return;
  last_ = end;
  accept_pending();
  const CounterValue next{end.time, steady ? last.as_number() : std::nullopt, last.decimals};
  const CounterValue before = accepted_.value_or(CounterValue{});
  if (steady_ && next.number && before.number &&
      cells_.shared.range.contains(cells_.place(end.time))) {
    add_rise(cells_.place(end.time), {*next.number - *before.number,
                                      static_cast<double>(end.time - before.time), next.decimals});
  }
  accepted_ = next;
  earlier_.reset();
}

inline void CounterState::count(const CounterValue& next) {
  const auto before = accepted_ ? accepted_->number : std::nullopt,
             value = pending_ ? pending_->number : std::nullopt;
  if (!before || !value || !next.number || !is_outlier(*before, *value, *next.number))
    accept_pending(next.number);
  pending_ = next;
}

// Adds the step from the accepted value to the pending one.
void CounterState::accept_pending(std::optional<double> later) {
  if (!pending_) return;
  const CounterValue next = *pending_;
  const std::optional<CounterValue> before = std::exchange(accepted_, next);
  pending_.reset();
  if (!before) return;
  const std::int64_t pause = next.time - before->time;
  const bool spreads = pause > 0 && pause <= cells_.shared.hold;
  const UtcMicros time = time_of_step(before->time, next.time);
  if (!before->number || !next.number) {
    earlier_ = other_ = std::nullopt;
    return cells_.mark_unknown({spreads ? before->time : time, time}, bit_of(Input::counter));
  }
  const double from = *before->number, to = *next.number;
  const UtcMicros at = cells_.place(time);
  const TimeSpan times{before->time, next.time};
  double amount = amount_of_step(from, to);
  if (later && is_far_off(from, to)) away_ = kDetourValuesMax + 1;
  if (const ExchangeMark* const mark = mark_at(times)) {
    if (mark->jump) amount = 0;
  } else if ((is_jump(from, to) || (away_ > 0 && amount != 0)) &&
             cells_.shared.range.overlaps({spreads ? cells_.place(before->time) : at, at})) {
    amount = amount_of_jump({times, from, to, amount}, later);
  }
  if (away_ > 0) away_ -= 1;
  earlier_ = from;
  if (from != to) other_ = from;
  ends_rollup_ = false;
  const std::uint8_t decimals = std::max(before->decimals, next.decimals);
  steps_.add({1, amount, static_cast<double>(pause)});
  if (!spreads) {
    if (cells_.shared.range.contains(at))
      add_rise(at, {amount, static_cast<double>(pause), decimals});
    return;
  }
  cells_.for_each_share(before->time, next.time, [&](std::size_t, UtcMicros begin, UtcMicros end) {
    const auto micros = static_cast<double>(end - begin);
    if (end - begin < pause && amount != 0 && static_cast<double>(pause) > divided_.micros) {
      divided_ = {1, std::abs(amount), static_cast<double>(pause)};
      divided_from_ = before->time;
    }
    add_rise(cells_.place(begin), {amount * (micros / static_cast<double>(pause)), micros,
                                   end - begin == pause ? decimals : kNoDecimals});
  });
}

inline const ExchangeMark* CounterState::mark_at(TimeSpan times) const {
  for (const ExchangeMark& mark : marks_) {
    if (mark.touches(times)) return &mark;
  }
  return nullptr;
}

// The values beside a step rule out most dropouts and exchanges, which spares reading the course.
double CounterState::amount_of_jump(const CounterStep& step, std::optional<double> later) {
  const auto& [times, from, to, amount] = step;
  const bool may_return =
      earlier_ == from && is_far_off(to, from) && (!other_ || is_back(*other_, to));
  if ((away_ > 0 && amount != 0) || may_return) {
    if (const auto counted = course_around(times).amount_in_dropout(step)) return *counted;
  }
  if (earlier_ && later && !ends_rollup_ && is_lone_jump(*earlier_, from, to, *later)) {
    const CounterCourse::Jump jump = course_around(times).judge(step);
    if (jump == CounterCourse::Jump::exchange) {
      warn("The answer takes a jump of a counter for the exchange of its meter. The jump is at",
           step,
           {"consumption",
            "If it is consumption, run `dunlin reading exchange --consumption` on a gateway."});
      return 0;
    }
    if (jump == CounterCourse::Jump::doubtful) {
      warn("The answer counts a large jump of a counter. The jump is at", step,
           {"exchange", "If its meter was exchanged, run `dunlin reading exchange` on a gateway."});
    }
  }
  if (falls_below_zero(from, to))
    warn("A counter fell below zero, and the answer subtracts the whole fall to", step);
  return amount;
}

const CounterCourse& CounterState::course_around(TimeSpan step) {
  // Further jumps may follow. One course serves those of the next weeks.
  constexpr std::int64_t kAheadMicros = 28 * kDayMicros;
  if (!course_ || !judged_.contains(step)) {
    judged_ = {step.first,
               std::clamp(cells_.shared.range.last, step.last, step.last + kAheadMicros)};
    course_ = cells_.shared.counters->course_of(log_, tags_, cells_.field, judged_);
  }
  return *course_;
}

inline void CounterState::add_rise(UtcMicros time, const Accumulator::Rise& rise) {
  if (!rise_place_.bucket.contains(time)) {
    flush_rise();
    rise_place_ = {cells_.layout.bucket_at(time),
                   cells_.layout.cell_at(cells_.group, time) + cells_.field};
  }
  rise_ = {rise_.amount + rise.amount, rise_.micros + rise.micros,
           std::max(rise_.decimals, rise.decimals)};
}

void CounterState::flush_rise() {
  if (rise_place_.bucket.empty()) return;
  cells_.layout.feed(cells_.group, rise_place_.cell, bit_of(Input::counter),
                     [this](Accumulator& each) { each.rise(rise_); });
  rise_ = {};
}

// A counter may rest, as that of an inverter does at night. Its next step is then an ordinary one.
void CounterState::warn_of_spreading() {
  constexpr double kTimesTheMean = 5;
  const double others = steps_.count - 1;
  if (divided_.micros <= static_cast<double>(others < 1 ? kDayMicros : kHourMicros) ||
      divided_.micros * others < kTimesTheMean * (steps_.micros - divided_.micros) ||
      divided_.amount * others < kTimesTheMean * (steps_.amount - divided_.amount))
    return;
  cells_.shared.read_set.warn(
      Warning::Code::approximate,
      "A counter had a long pause, and the answer spreads its increase evenly "
      "over that time. The pause began at",
      utc_second_text(divided_from_) + " for " + cells_.name);
}

void CounterState::warn(const char* sentence, const CounterStep& step,
                        const series::ReadSet::Advice& advice) {
  if (!cells_.shared.read_set.has_room(sentence)) return;
  char text[32];
  const std::string number(text, std::to_chars(text, text + sizeof text, step.to).ptr);
  cells_.shared.read_set.warn(Warning::Code::approximate, sentence,
                              utc_second_text(step.times.last) + " " + cells_.name + " = " + number,
                              advice);
}

}  // namespace dunlin::query
