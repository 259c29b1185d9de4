#include "common/query/window_state.h"

#include <charconv>

#include "common/base/time/time_parser.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::query {

namespace {

constexpr int kHeldInputs = bit_of(Input::weighted) | bit_of(Input::states);
// No cached rollup of several values serves these inputs.
constexpr int kEachValueInputs = bit_of(Input::numbers) | bit_of(Input::states);

// Returns the time at which the step of a counter counts. A reading at the very start of a bucket
// ends the bucket before.
UtcMicros time_of_step(UtcMicros from, UtcMicros to) {
  return std::max(from, to - 1);
}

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

WindowState::Shared::Shared(BucketLayout& cells, ReadSet& said)
    : layout(cells),
      read_set(said),
      range(cells.request.range().intersection({-kAnyDistance, kAnyDistance})),
      hold(cells.request.hold > 0 ? cells.request.hold : kAnyDistance) {}

bool WindowState::Shared::accepts(const Rollup& rollup) const {
  if (rollup.single) return true;
  if (layout.needs(Input::counter) && rollup.resets < 0) return false;
  if (!range.overlaps(rollup.times)) return true;
  return (layout.inputs & kEachValueInputs) == 0 && (!layout.holds() || rollup.pause <= hold) &&
         layout.fits(rollup.times);
}

// ---- cells ----

inline std::size_t WindowState::cell_at(UtcMicros time) {
  if (!place_.bucket.contains(time))
    place_ = {layout_.bucket_at(time), layout_.cell_at(group_, time) + field_};
  return place_.cell;
}

// Calls `visit(cell, from, to)` for each bucket's share of the time [from, to) in the range. An
// expired hour is not divided.
template <typename Visit>
void WindowState::for_each_share(UtcMicros from, UtcMicros to, Visit visit) {
  const auto divide = [&](UtcMicros until) {
    until = std::min(until, shared_.range.last + 1);
    for (UtcMicros at = std::max(from, shared_.range.first); at < until && !layout_.is_full();) {
      const std::size_t cell = cell_at(at);
      const UtcMicros end = std::min(until - 1, place_.bucket.last) + 1;
      visit(cell, at, end);
      at = end;
    }
  };
  for (const TimeSpan& hour : expired_) {
    const TimeSpan part = hour.intersection({from, to - 1});
    if (part.empty()) continue;
    divide(part.first);
    if (const UtcMicros at = layout_.place_expired(part.first); shared_.range.contains(at))
      visit(cell_at(at), part.first, part.last + 1);
    from = part.last + 1;
  }
  divide(to);
}

// Notes the hour of a rollup that counts at the time `at`.
void WindowState::enter_hour(const Rollup& expired, UtcMicros at) {
  constexpr std::size_t kHoursMax = 4;  // the step of a counter waits for further values
  TimeSpan hour = whole_hours(expired.times);
  if (last_raw_ >= hour.first) {
    hour.first = std::max(last_raw_ + 1, expired.times.first);
    // A late reading has already ended the bucket of the hour.
    if (shared_.range.contains(at) && layout_.bucket_at(at).last < last_raw_) {
      const int lost = inputs_ & (bit_of(Input::numbers) | bit_of(Input::counter));
      Inputs& unknown = group_.cells[cell_at(at)].unknown;
      unknown = static_cast<Inputs>(unknown | lost);
      shared_.read_set.expired = shared_.read_set.expired || lost != 0;
    }
  }
  if (hour.empty() || (!expired_.empty() && expired_.back().last >= hour.last)) return;
  if (expired_.size() == kHoursMax) expired_.erase(expired_.begin());
  expired_.push_back(hour);
}

inline void WindowState::leave_hour(UtcMicros raw) {
  last_raw_ = raw;
  if (!expired_.empty()) expired_.back().last = std::min(expired_.back().last, raw - 1);
}

// Returns the time at which something between the values counts.
inline UtcMicros WindowState::place(UtcMicros time) {
  for (const TimeSpan& hour : expired_) {
    if (hour.contains(time)) return layout_.place_expired(time);
  }
  return time;
}

void WindowState::mark_unknown(TimeSpan times, int inputs) {
  if ((inputs & inputs_) == 0) return;
  for_each_share(times.first, times.last + 1, [&](std::size_t cell, UtcMicros, UtcMicros) {
    group_.cells[cell] = {true, static_cast<Inputs>(group_.cells[cell].unknown | inputs)};
    shared_.read_set.expired = true;
  });
}

// ---- values ----

void WindowState::add(const Batch& batch, std::size_t begin, std::size_t end) {
  const ValueColumn& column = batch.fields[field_];
  const auto sample = [&](std::size_t row) {
    return Sample{batch.times[row], batch.from[row], column[row]};
  };
  if (layout_.holds() || needs(Input::counter)) {
    for (std::size_t row = begin; row < end; ++row) {
      if (column.has(row)) {
        leave_hour(batch.times[row]);
        move_to(sample(row));
      } else if (shared_.computed) {
        hold_until(batch.times[row]);
        last_.reset();
      }
    }
    keep_text();
  }
  if (!ends_ && !needs(Input::numbers)) return;
  while (begin < end) {
    const std::size_t first = begin++;
    if (!column.has(first)) continue;
    const UtcMicros until =
        std::min(layout_.bucket_at(batch.times[first]).last, shared_.range.last);
    std::size_t last = first;
    for (; begin < end && batch.times[begin] <= until; ++begin)
      last = column.has(begin) ? begin : last;
    leave_hour(batch.times[last]);
    add_end(sample(first), batch.times[first]);
    add_end(sample(last), batch.times[last]);
    shared_.numbers.clear();
    for (std::size_t row = first; row <= last && needs(Input::numbers); ++row) {
      if (const auto number = column[row].as_number()) shared_.numbers.push_back(*number);
    }
    add_numbers(batch.times[first], shared_.numbers);
  }
}

void WindowState::add(const Rollup& rollup) {
  if (rollup.state) {
    return rollup.spread(shared_.range, layout_.request.bucket, [&](UtcMicros time) {
      if (!layout_.is_full()) add_end({time, rollup.from, rollup.first}, time);
    });
  }
  const Sample first{rollup.times.first, rollup.from, rollup.first};
  const UtcMicros at = layout_.place(group_, rollup);
  rollup.expired ? enter_hour(rollup, at) : leave_hour(first.time);
  add_end(first, at);
  if (rollup.single) {
    move_to(first);
    keep_text();
    if (const auto number = first.value.as_number()) add_numbers(at, {&*number, 1});
    return;
  }
  const bool counts = rollup.expired ? shared_.range.contains(at) : layout_.fits(rollup.times);
  const bool whole = counts && !rollup.first.is_null() && !rollup.last.is_null();
  add_sequence(rollup, at, whole);
  keep_text();
  if (counts) {
    const int unknown = (add_moments(rollup, at) ? 0 : bit_of(Input::numbers)) |
                        (whole ? 0 : kHeldInputs) |
                        (!whole || rollup.resets < 0 ? bit_of(Input::counter) : 0);
    mark_unknown(rollup.times, unknown);
  }
  add_end({rollup.times.last, rollup.from, rollup.last}, rollup.expired ? at : rollup.times.last);
}

void WindowState::finish(UtcMicros end) {
  hold_until(end);
  warn_of_silence();
  accept_pending();
  flush_rise();
  warn_of_spreading();
  if (numbers_cell_ && !layout_.request.label)
    layout_.finish(group_, *numbers_cell_, bit_of(Input::numbers));
}

// Makes the last value outlive its batch.
void WindowState::keep_text() {
  if (!last_ || last_->value.kind != Datum::Kind::text || last_->value.data == text_.data()) return;
  text_.assign(last_->value.data, last_->value.data + last_->value.size);
  last_->value.data = text_.data();
}

std::size_t WindowState::numbers_cell_at(UtcMicros time) {
  const std::size_t cell = cell_at(time);
  // Free the numbers of the last bucket, unless other series of a group may still add some.
  if (numbers_cell_.value_or(cell) != cell && !layout_.request.label)
    layout_.finish(group_, *numbers_cell_, bit_of(Input::numbers));
  numbers_cell_ = cell;
  return cell;
}

void WindowState::add_numbers(UtcMicros time, std::span<const double> numbers) {
  if (!needs(Input::numbers) || numbers.empty() || !shared_.range.contains(time)) return;
  layout_.feed(group_, numbers_cell_at(time), bit_of(Input::numbers),
               [&](Accumulator& each) { each.add(numbers); });
}

// Returns whether all aggregates of numbers can use a rollup, which lies in one bucket.
bool WindowState::add_moments(const Rollup& rollup, UtcMicros at) {
  if (!needs(Input::numbers) || !rollup.expired) return false;
  if (rollup.totals.numbers == 0) return true;
  bool merged = true;
  layout_.feed(group_, numbers_cell_at(at), bit_of(Input::numbers),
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
  if (shared_.range.contains(at)) {
    const std::size_t cell = cell_at(at);
    group_.cells[cell].has_row = true;
    keep(group_.first[cell], false);
    keep(group_.last[cell], true);
  } else if (layout_.fills) {
    const bool before = at < shared_.range.first;
    keep((before ? group_.before : group_.after)[field_], before);
  }
  if (sample.value.is_null()) shared_.read_set.expired = true;
}

// ---- between the values ----

inline bool WindowState::is_behind(const Sample& sample) const {
  return last_ && sample.time <= last_->time &&
         sample.from.order(sample.time) < last_->from.order(last_->time);
}

void WindowState::move_to(const Sample& sample) {
  if (is_behind(sample)) return add_overlapping(sample, sample, sample.value.is_number());
  hold_until(sample.time);
  last_ = sample;
  if (!needs(Input::counter)) return;
  if (const auto number = sample.value.as_number())
    count({sample.time, number, sample.value.decimals});
}

inline void WindowState::hold_until(UtcMicros until) {
  if (!layout_.holds() || !last_) return;
  if (!shared_.computed) until = std::min(until, last_->time + shared_.hold);
  if (last_->value.is_null()) return mark_unknown({last_->time, until - 1}, kHeldInputs);
  // Many sensors rest at zero, as an inverter does at night.
  const double number = last_->value.as_number().value_or(0);
  silence_.add(last_->time, std::min(until, shared_.range.last + 1),
               until > shared_.range.first && number != 0);
  for_each_share(last_->time, until, [&](std::size_t cell, UtcMicros from, UtcMicros to) {
    layout_.feed(group_, cell, kHeldInputs, [&](Accumulator& each) {
      each.hold(last_->value, static_cast<double>(to - from));
    });
    if (!shared_.computed || !layout_.needs(Input::totals)) return;
    Totals& totals = group_.totals[cell];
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
  if (layout_.request.hold == 0 && !shared_.computed &&
      std::ranges::any_of(layout_.request.aggregates, is_area))
    silence_.warn(shared_.read_set, name_);
}

// Lets the values of a rollup hold, except the last one.
void WindowState::hold_within(const Rollup& rollup, UtcMicros at) {
  const auto span = static_cast<double>(rollup.times.last - rollup.times.first);
  silence_.add_usual(rollup.pause > 0 ? span / static_cast<double>(rollup.pause) : 0, span);
  const Totals& totals = rollup.totals;
  double micros = span;
  if (rollup.pause > shared_.hold) {  // only the longest pause is known, so this is an estimate
    micros = std::min(span - static_cast<double>(rollup.pause - shared_.hold),
                      static_cast<double>(totals.count - 1) * static_cast<double>(shared_.hold));
  }
  const auto hold = [&](Input input, const Datum& value, double share) {
    if (share <= 0) return;
    layout_.feed(group_, cell_at(at), bit_of(input),
                 [&](Accumulator& each) { each.hold(value, share * micros); });
  };
  const bool words = rollup.first.kind == Datum::Kind::text;
  const double level = words ? 0 : rollup.first.number() + rollup.area / span;
  hold(Input::weighted, words ? rollup.first : Datum::of_real(level), 1);
  if (rollup.steady) return hold(Input::states, rollup.first, 1);
  if (words || decimals_of(totals) != 0 || totals.max - totals.min != 1)
    return mark_unknown(rollup.times, bit_of(Input::states));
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
  const bool words = first.value.kind == Datum::Kind::text;
  if (is_behind(first)) return add_overlapping(first, last, whole && !words && rollup.resets == 0);
  const auto micros = static_cast<double>(last.time - first.time);
  hold_until(first.time);
  last_ = last;
  if (whole && micros > 0 && layout_.holds()) hold_within(rollup, at);
  if (!needs(Input::counter) || words) return;
  const auto counted = [&rollup](const Sample& end) {
    return CounterValue{end.time, rollup.resets < 0 ? std::nullopt : end.value.as_number(),
                        end.value.decimals};
  };
  count(counted(first));
  accept_pending();
  accepted_ = counted(last);
  rebounds_ = {};
  steps_since_range_ = ReboundDetector::kValuesMax;
  steady_.reset();
  if (!whole || rollup.resets < 0) return;
  const double from = first.value.number(), to = last.value.number();
  if (rollup.resets == 0) steady_ = std::minmax(from, to);
  add_rise(at, {to - from + rollup.resets, micros, first.value.decimals});
  if (rollup.pause > 0)
    steps_.add(micros / static_cast<double>(rollup.pause), to - from + rollup.resets, micros);
}

// Adds values that lie among those of a rollup, so that their order is lost. The increase does not
// depend on that order if all values are too close to each other for a reset.
void WindowState::add_overlapping(const Sample& first, const Sample& last, bool steady) {
  if (steady && steady_) {
    steady_ = std::pair(std::min({steady_->first, first.value.number(), last.value.number()}),
                        std::max({steady_->second, first.value.number(), last.value.number()}));
  }
  if (!steady || (steady_ && is_reset(steady_->second, steady_->first))) steady_.reset();
  mark_unknown({first.time, std::max(last.time, last_->time)},
               kHeldInputs | (steady_ ? 0 : bit_of(Input::counter)));
  if (is_behind(last)) return;
  last_ = last;
  accept_pending();
  const CounterValue next{last.time, steady ? last.value.as_number() : std::nullopt,
                          last.value.decimals};
  if (steady_ && shared_.range.contains(place(last.time))) {
    add_rise(place(last.time), {*next.number - *accepted_->number,
                                static_cast<double>(last.time - accepted_->time), next.decimals});
  }
  accepted_ = next;
}

// ---- counters ----

inline void WindowState::count(const CounterValue& next) {
  if (!pending_ || !accepted_ || !accepted_->number || !next.number ||
      !is_outlier(*accepted_->number, *pending_->number, *next.number)) {
    accept_pending();
  } else if (shared_.range.overlaps({place(time_of_step(accepted_->time, pending_->time)),
                                     place(time_of_step(pending_->time, next.time))})) {
    warn("The answer has skipped single values after which a counter went on where it was:",
         *pending_);
  }
  pending_ = next;
}

// Adds the step from the accepted value to the pending one.
void WindowState::accept_pending() {
  if (!pending_) return;
  const std::optional<CounterValue> before = std::exchange(accepted_, pending_);
  const CounterValue& next = *accepted_;
  pending_.reset();
  if (!before) return;
  const std::int64_t pause = next.time - before->time;
  const bool spreads = pause > 0 && pause <= shared_.hold;
  const UtcMicros time = time_of_step(before->time, next.time);
  if (!before->number || !next.number)
    return mark_unknown({spreads ? before->time : time, time}, bit_of(Input::counter));
  const double from = *before->number, to = *next.number;
  const UtcMicros at = place(time);
  const bool counts = shared_.range.overlaps({spreads ? place(before->time) : at, at});
  steps_since_range_ = counts ? 0 : steps_since_range_ + 1;
  const std::size_t off = rebounds_.step(from, to);
  if (falls_below_zero(from, to)) {
    if (counts) warn("A counter fell below zero, and the answer subtracts the whole fall to", next);
  } else if (off > 0 && steps_since_range_ <= off) {
    warn(
        "A counter was far off for some readings and then jumped back. The answer counts that as a "
        "reset, so delete these readings if they are wrong. They end with",
        *before);
  }
  const double amount = is_reset(from, to) ? to : to - from;
  const std::uint8_t decimals = std::max(before->decimals, next.decimals);
  steps_.add(1, amount, static_cast<double>(pause));
  if (!spreads) {
    if (shared_.range.contains(at)) add_rise(at, {amount, static_cast<double>(pause), decimals});
    return;
  }
  for_each_share(before->time, next.time, [&](std::size_t, UtcMicros begin, UtcMicros end) {
    const auto micros = static_cast<double>(end - begin);
    if (end - begin < pause && amount != 0 && static_cast<double>(pause) > divided_.micros) {
      divided_ = {1, std::abs(amount), static_cast<double>(pause)};
      divided_from_ = before->time;
    }
    add_rise(place(begin), {amount * (micros / static_cast<double>(pause)), micros,
                            end - begin == pause ? decimals : kNoDecimals});
  });
}

inline void WindowState::add_rise(UtcMicros time, const Accumulator::Rise& rise) {
  if (!rise_place_.bucket.contains(time)) {
    flush_rise();
    rise_place_ = {layout_.bucket_at(time), layout_.cell_at(group_, time) + field_};
  }
  rise_ = {rise_.amount + rise.amount, rise_.micros + rise.micros,
           std::max(rise_.decimals, rise.decimals)};
}

void WindowState::flush_rise() {
  if (rise_place_.bucket.empty()) return;
  layout_.feed(group_, rise_place_.cell, bit_of(Input::counter),
               [this](Accumulator& each) { each.rise(rise_); });
  rise_ = {};
}

// A counter may rest, as that of an inverter does at night. Its next step is then an ordinary one.
void WindowState::warn_of_spreading() {
  constexpr double kTimesTheMean = 5;
  const double others = steps_.count - 1;
  if (divided_.micros <= static_cast<double>(others < 1 ? kDayMicros : kHourMicros) ||
      divided_.micros * others < kTimesTheMean * (steps_.micros - divided_.micros) ||
      divided_.amount * others < kTimesTheMean * (steps_.amount - divided_.amount))
    return;
  shared_.read_set.warn(Warning::Code::approximate,
                        "A counter had a long pause, and the answer spreads its increase evenly "
                        "over that time. The pause began at",
                        utc_second_text(divided_from_) + " for " + name_);
}

void WindowState::warn(const char* sentence, const CounterValue& value) {
  if (!shared_.read_set.has_room(sentence)) return;
  char text[32];
  const std::string number(text, std::to_chars(text, text + sizeof text, *value.number).ptr);
  shared_.read_set.warn(Warning::Code::approximate, sentence,
                        utc_second_text(value.time) + " " + name_ + " = " + number);
}

}  // namespace dunlin::query
