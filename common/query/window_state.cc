#include "common/query/window_state.h"

namespace dunlin::query {

WindowState::WindowState(const FieldCells& cells, const Series& series, const Rhythm& earlier)
    : cells_(cells),
      ends_(cells.layout.fills || cells.needs(Input::first) || cells.needs(Input::last)) {
  if (cells.needs(Input::weighted) || cells.needs(Input::states))
    holding_ = std::make_unique<Holding>(cells, earlier);
  if (cells.needs(Input::counter)) counter_ = std::make_unique<CounterState>(cells, series);
}

bool WindowState::accepts(const FieldCells::Shared& shared, const Rollup& rollup) {
  BucketLayout& layout = shared.layout;
  if (rollup.single) return true;
  if (layout.needs(Input::counter) && !shared.counters->accepts(rollup)) return false;
  if (!shared.range.overlaps(rollup.times)) return true;
  return !layout.needs(Input::numbers) && (!layout.holds() || Holding::accepts(shared, rollup)) &&
         layout.fits(rollup.times);
}

void WindowState::add(const Batch& batch, std::size_t begin, std::size_t end) {
  const ValueColumn& column = batch.fields[cells_.field];
  const auto sample = [&](std::size_t row) {
    return Sample{batch.times[row], batch.from[row], column[row]};
  };
  if (counter_) counter_->add(batch, begin, end);
  if (holding_) holding_->add(batch, begin, end);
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
  if (holding_) holding_->add(rollup, at);
  if (!ends_ && !cells_.needs(Input::numbers)) return;
  rollup.expired ? cells_.enter_hour(rollup, at) : cells_.leave_hour(first.time);
  add_end(first, at);
  if (rollup.single) {
    if (const auto number = first.value.as_number()) add_numbers(at, {&*number, 1});
    return;
  }
  if (cells_.counts(rollup, at) && !add_moments(rollup, at))
    cells_.mark_unknown(rollup.times, bit_of(Input::numbers));
  add_end({rollup.times.last, rollup.from, rollup.last}, rollup.expired ? at : rollup.times.last);
}

void WindowState::finish(UtcMicros end) {
  if (holding_) holding_->finish(end);
  if (counter_) counter_->finish();
  if (numbers_cell_ && !cells_.layout.request.label)
    cells_.layout.finish(cells_.group, *numbers_cell_, bit_of(Input::numbers));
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

}  // namespace dunlin::query
