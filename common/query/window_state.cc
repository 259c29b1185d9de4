#include "common/query/window_state.h"

#include "common/base/time/time_parser.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::query {

namespace {

constexpr int kHeldInputs = bit_of(Input::weighted) | bit_of(Input::states);
// No cached rollup of several values serves these inputs.
constexpr int kEachValueInputs = bit_of(Input::numbers) | bit_of(Input::states);

}  // namespace

void SilenceWatch::warn(ReadSet& read_set, const std::string& field) const {
  constexpr double kTimesTheMean = 20, kEnoughPauses = 10;
  const double others = count_ - 1, longest = static_cast<double>(longest_);
  if (longest_ <= (others < kEnoughPauses ? kDayMicros : kHourMicros) ||
      longest * others < kTimesTheMean * (micros_ - longest))
    return;
  read_set.warn(
      Warning::Code::approximate,
      "A sensor was silent for unusually long, and the answer counts its last value for all that "
      "time. Set a limit such as hold=15m. The silence began at",
      utc_second_text(longest_from_) + " for " + field);
}

bool WindowState::accepts(const FieldCells::Shared& shared, const Rollup& rollup) {
  BucketLayout& layout = shared.layout;
  if (rollup.single) return true;
  if (layout.needs(Input::counter) && !CounterState::accepts(rollup)) return false;
  if (!shared.range.overlaps(rollup.times)) return true;
  return (layout.inputs & kEachValueInputs) == 0 &&
         (!layout.holds() || rollup.pause <= shared.hold) && layout.fits(rollup.times);
}

// ---- values ----

void WindowState::add(const Batch& batch, std::size_t begin, std::size_t end) {
  const ValueColumn& column = batch.fields[cells_.field];
  const auto sample = [&](std::size_t row) {
    return Sample{batch.times[row], batch.from[row], column[row]};
  };
  if (counter_) counter_->add(batch, begin, end);
  if (cells_.layout.holds()) {
    for (std::size_t row = begin; row < end; ++row) {
      if (column.has(row)) {
        cells_.leave_hour(batch.times[row]);
        move_to(sample(row));
      } else if (cells_.shared.computed) {
        hold_until(batch.times[row]);
        last_.reset();
      }
    }
    keep_text();
  }
  if (!ends_ && !cells_.needs(Input::numbers)) return;
  while (begin < end) {
    const std::size_t first = begin++;
    if (!column.has(first)) continue;
    const UtcMicros until =
        std::min(cells_.layout.bucket_at(batch.times[first]).last, cells_.shared.range.last);
    std::size_t last = first;
    for (; begin < end && batch.times[begin] <= until; ++begin)
      last = column.has(begin) ? begin : last;
    cells_.leave_hour(batch.times[last]);
    add_end(sample(first), batch.times[first]);
    add_end(sample(last), batch.times[last]);
    cells_.shared.numbers.clear();
    for (std::size_t row = first; row <= last && cells_.needs(Input::numbers); ++row) {
      if (const auto number = column[row].as_number()) cells_.shared.numbers.push_back(*number);
    }
    add_numbers(batch.times[first], cells_.shared.numbers);
  }
}

void WindowState::add(const Rollup& rollup) {
  if (rollup.state) {
    return rollup.spread(cells_.shared.range, cells_.layout.request.bucket, [&](UtcMicros time) {
      if (!cells_.layout.is_full()) add_end({time, rollup.from, rollup.first}, time);
    });
  }
  const Sample first{rollup.times.first, rollup.from, rollup.first};
  const UtcMicros at = cells_.layout.place(cells_.group, rollup);
  if (counter_) counter_->add(rollup, at);
  rollup.expired ? cells_.enter_hour(rollup, at) : cells_.leave_hour(first.time);
  add_end(first, at);
  if (rollup.single) {
    move_to(first);
    keep_text();
    if (const auto number = first.value.as_number()) add_numbers(at, {&*number, 1});
    return;
  }
  const bool counts = cells_.counts(rollup, at);
  const bool whole = counts && !rollup.first.is_null() && !rollup.last.is_null();
  add_sequence(rollup, at, whole);
  keep_text();
  if (counts) {
    const int unknown =
        (add_moments(rollup, at) ? 0 : bit_of(Input::numbers)) | (whole ? 0 : kHeldInputs);
    cells_.mark_unknown(rollup.times, unknown);
  }
  add_end({rollup.times.last, rollup.from, rollup.last}, rollup.expired ? at : rollup.times.last);
}

void WindowState::finish(UtcMicros end) {
  hold_until(end);
  warn_of_silence();
  if (counter_) counter_->finish();
  if (numbers_cell_ && !cells_.layout.request.label)
    cells_.layout.finish(cells_.group, *numbers_cell_, bit_of(Input::numbers));
}

// Makes the last value outlive its batch.
void WindowState::keep_text() {
  if (!last_ || last_->value.kind != Datum::Kind::text || last_->value.data == text_.data()) return;
  text_.assign(last_->value.data, last_->value.data + last_->value.size);
  last_->value.data = text_.data();
}

std::size_t WindowState::numbers_cell_at(UtcMicros time) {
  const std::size_t cell = cells_.cell_at(time);
  // Free the numbers of the last bucket, unless other series of a group may still add some.
  if (numbers_cell_.value_or(cell) != cell && !cells_.layout.request.label)
    cells_.layout.finish(cells_.group, *numbers_cell_, bit_of(Input::numbers));
  numbers_cell_ = cell;
  return cell;
}

void WindowState::add_numbers(UtcMicros time, std::span<const double> numbers) {
  if (!cells_.needs(Input::numbers) || numbers.empty() || !cells_.shared.range.contains(time))
    return;
  cells_.layout.feed(cells_.group, numbers_cell_at(time), bit_of(Input::numbers),
                     [&](Accumulator& each) { each.add(numbers); });
}

// Returns whether all aggregates of numbers can use a rollup, which lies in one bucket.
bool WindowState::add_moments(const Rollup& rollup, UtcMicros at) {
  if (!cells_.needs(Input::numbers) || !rollup.expired) return false;
  if (rollup.totals.numbers == 0) return true;
  bool merged = true;
  cells_.layout.feed(cells_.group, numbers_cell_at(at), bit_of(Input::numbers),
                     [&](Accumulator& each) { merged = each.merge(rollup.moments()) && merged; });
  return merged;
}

// Keeps a value if it is the first or the last of its bucket, or a neighbour of the range. It
// counts at the time `at`.
inline void WindowState::add_end(const Sample& sample, UtcMicros at) {
  if (!ends_) return;
  const auto keep = [&sample](Point& point, bool latest) {
    if (!point.exists() || (sample.from.order(sample.time) < point.order()) != latest)
      point = {sample.time, sample.from, sample.value.value()};
  };
  if (cells_.shared.range.contains(at)) {
    const std::size_t cell = cells_.cell_at(at);
    cells_.group.cells[cell].has_row = true;
    keep(cells_.group.first[cell], false);
    keep(cells_.group.last[cell], true);
  } else if (cells_.layout.fills) {
    const bool before = at < cells_.shared.range.first;
    keep((before ? cells_.group.before : cells_.group.after)[cells_.field], before);
  }
  if (sample.value.is_null()) cells_.shared.read_set.expired = true;
}

// ---- between the values ----

inline bool WindowState::is_behind(const Sample& sample) const {
  return last_ && sample.time <= last_->time &&
         sample.from.order(sample.time) < last_->from.order(last_->time);
}

void WindowState::move_to(const Sample& sample) {
  if (is_behind(sample)) return add_overlapping(sample, sample);
  hold_until(sample.time);
  last_ = sample;
}

inline void WindowState::hold_until(UtcMicros until) {
  if (!cells_.layout.holds() || !last_) return;
  if (!cells_.shared.computed) until = std::min(until, last_->time + cells_.shared.hold);
  if (last_->value.is_null()) return cells_.mark_unknown({last_->time, until - 1}, kHeldInputs);
  // Many sensors rest at zero, as an inverter does at night.
  const double number = last_->value.as_number().value_or(0);
  silence_.add(last_->time, std::min(until, cells_.shared.range.last + 1),
               until > cells_.shared.range.first && number != 0);
  cells_.for_each_share(last_->time, until, [&](std::size_t cell, UtcMicros from, UtcMicros to) {
    cells_.layout.feed(cells_.group, cell, kHeldInputs, [&](Accumulator& each) {
      each.hold(last_->value, static_cast<double>(to - from));
    });
    if (!cells_.shared.computed || !cells_.layout.needs(Input::totals)) return;
    Totals& totals = cells_.group.totals[cell];
    totals.min = std::min(totals.min, number);
    totals.max = std::max(totals.max, number);
  });
}

void WindowState::warn_of_silence() {
  // Durations do not warn, because a state may well last for weeks.
  const auto is_area = [](const Aggregate& each) {
    const std::string_view name = each.type->name;
    return name == "integral" || name == "time_mean";
  };
  if (cells_.layout.request.hold == 0 && !cells_.shared.computed &&
      std::ranges::any_of(cells_.layout.request.aggregates, is_area))
    silence_.warn(cells_.shared.read_set, cells_.name);
}

// Lets the values of a rollup hold, except the last one.
void WindowState::hold_within(const Rollup& rollup, UtcMicros at) {
  const auto span = static_cast<double>(rollup.times.last - rollup.times.first);
  silence_.add_usual(rollup.pause > 0 ? span / static_cast<double>(rollup.pause) : 0, span);
  const Totals& totals = rollup.totals;
  double micros = span;
  if (rollup.pause >
      cells_.shared.hold) {  // only the longest pause is known, so this is an estimate
    micros =
        std::min(span - static_cast<double>(rollup.pause - cells_.shared.hold),
                 static_cast<double>(totals.count - 1) * static_cast<double>(cells_.shared.hold));
  }
  const auto hold = [&](Input input, const Datum& value, double share) {
    if (share <= 0) return;
    cells_.layout.feed(cells_.group, cells_.cell_at(at), bit_of(input),
                       [&](Accumulator& each) { each.hold(value, share * micros); });
  };
  const bool words = rollup.first.kind == Datum::Kind::text;
  const double level = words ? 0 : rollup.first.number() + rollup.area / span;
  hold(Input::weighted, words ? rollup.first : Datum::of_real(level), 1);
  if (rollup.steady) return hold(Input::states, rollup.first, 1);
  if (words || decimals_of(totals) != 0 || totals.max - totals.min != 1)
    return cells_.mark_unknown(rollup.times, bit_of(Input::states));
  // There are only two states, such as off and on, so the mean tells the share of each.
  const auto state = [&](double number) {
    return rollup.first.kind == Datum::Kind::real ? Datum::of_real(number)
                                                  : Datum::of_integer(std::llround(number));
  };
  hold(Input::states, state(totals.min), totals.max - level);
  hold(Input::states, state(totals.max), level - totals.min);
}

// Moves over a rollup of several values. It is `whole` if it is known and counts in one bucket.
void WindowState::add_sequence(const Rollup& rollup, UtcMicros at, bool whole) {
  const Sample first{rollup.times.first, rollup.from, rollup.first};
  const Sample last{rollup.times.last, rollup.from, rollup.last};
  if (is_behind(first)) return add_overlapping(first, last);
  const auto micros = static_cast<double>(last.time - first.time);
  hold_until(first.time);
  last_ = last;
  if (whole && micros > 0 && cells_.layout.holds()) hold_within(rollup, at);
}

// Adds values that lie among those of a rollup, so that their order is lost.
void WindowState::add_overlapping(const Sample& first, const Sample& last) {
  cells_.mark_unknown({first.time, std::max(last.time, last_->time)}, kHeldInputs);
  if (!is_behind(last)) last_ = last;
}

}  // namespace dunlin::query
