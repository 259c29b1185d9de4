// The part of TotalsTable that takes the index and the hours of a chunk in place of its readings.
#include "common/query/columns/totals_table.h"

namespace dunlin::query {

Result<void> TotalsTable::take_from(ChunkPreview& chunk) {
  if (needs_readings_) return {};
  const TimeSpan times = chunk.chunk().times();
  const TimeSpan slice = groups_.slice_at(times.first);
  const bool whole =
      slice.contains(times) && plan_.choice.times.value_or(kAllTimes).contains(times);
  if (!whole && cuts_hours(times)) return {};

  // The scan goes on until it has rows to return. So a full table takes nothing, and gets its turn.
  const auto hours = static_cast<std::size_t>(times.last / series::kHourMicros -
                                              times.first / series::kHourMicros + 2);
  lacks_room_ = lacks_room_ || bytes(whole || plan_.slice == 0 ? 1 : hours) > bytes_max_;
  if (lacks_room_) return {};

  const std::optional<Groups::Keys> keys = keys_of(chunk);
  if (!keys) return {};
  const bool has_conditions = has_filters_ || !plan_.choice.fields.empty();
  if (needs_times_ && (!whole || has_conditions)) chunk.ask_for_times();
  DUNLIN_ASSIGN(const bool totalled, whole ? read_totals(chunk) : false);
  if (totalled) {
    const auto rows = static_cast<std::int64_t>(chunk.chunk().info.readings);
    add_piece(groups_.find(*keys, slice), {times, rows});
    chunk.take();
    return {};
  }
  DUNLIN_ASSIGN(const bool decided, decides_hours(chunk));
  if (!decided) return {};
  DUNLIN_ASSIGN(const bool exact, read_hours(chunk));
  return exact ? take_hours(chunk, *keys) : Result<void>();
}

// Returns whether the range or the slices cut an hour of a chunk. Decoding one hour takes nearly as
// long as decoding all, so the others are of no use then.
bool TotalsTable::cuts_hours(TimeSpan times) const {
  const auto is_full_hour = [](UtcMicros time) { return time % series::kHourMicros == 0; };
  const TimeSpan chosen = times.intersection(plan_.choice.times.value_or(kAllTimes));
  return (chosen.first > times.first && !is_full_hour(chosen.first)) ||
         (chosen.last < times.last && !is_full_hour(chosen.last + 1)) ||
         (!groups_.slice_at(chosen.first).contains(chosen) &&
          !(is_full_hour(plan_.slice) && is_full_hour(plan_.slice_origin)));
}

// Returns nothing if a key is a field.
std::optional<Groups::Keys> TotalsTable::keys_of(const ChunkPreview& chunk) {
  Groups::Keys keys = Groups::Keys::none;
  for (const ScanColumn key : plan_.keys) {
    const std::optional<ValueView> value = chunk.constant(key);
    if (!value) return std::nullopt;
    keys = groups_.extend(keys, *value);
  }
  return keys;
}

// Sets Source::totals and Source::chosen for the whole chunk. Returns false unless the plan takes
// all its rows, each filter takes all or none, and the totals are exact.
Result<bool> TotalsTable::read_totals(ChunkPreview& chunk) {
  using Match = ChunkPreview::Match;
  DUNLIN_ASSIGN(const Match of_plan, chunk.match(plan_.choice.fields));
  if (of_plan != Match::all) return false;
  for (Source& source : sources_) {
    DUNLIN_ASSIGN(const Match of_filter, chunk.match(source.filter));
    if (of_filter == Match::some) return false;
    source.chosen = of_filter == Match::all;
    if (!source.column || !source.is_field()) continue;
    std::optional<ChunkTotals> found;
    if (const std::optional<ValueView> value = chunk.constant(*source.column)) {
      if (value->index() == 0) found.emplace();
    } else {
      DUNLIN_ASSIGN(found, chunk.totals(source.column->index));
    }
    if (!found) return false;
    source.totals = *found;
  }
  return true;
}

// Returns false if only the readings can tell the values of a source.
Result<bool> TotalsTable::read_hours(ChunkPreview& chunk) {
  for (Source& source : sources_) {
    source.hours = nullptr;
    source.next_hour = 0;
    source.chosen = true;
    if (!source.column || !source.is_field()) continue;
    if (const std::optional<ValueView> value = chunk.constant(*source.column)) {
      if (value->index() != 0) return false;
      continue;
    }
    DUNLIN_ASSIGN(source.hours, chunk.hours(source.column->index));
    if (source.hours == nullptr) return false;
  }
  return true;
}

// Says which rows of an hour the plan takes, and sets Source::chosen. Returns `some` also if a
// filter takes only some.
Result<ChunkPreview::Match> TotalsTable::match(ChunkPreview& chunk, UtcMicros hour) {
  using Match = ChunkPreview::Match;
  DUNLIN_ASSIGN(const Match of_plan, chunk.match(hour));
  if (of_plan != Match::all || !has_filters_) return of_plan;
  for (Source& source : sources_) {
    DUNLIN_ASSIGN(const Match of_filter, chunk.match(hour, source.filter));
    if (of_filter == Match::some) return of_filter;
    source.chosen = of_filter == Match::all;
  }
  return of_plan;
}

// Returns whether each condition on a field takes all rows of each hour, or none.
Result<bool> TotalsTable::decides_hours(ChunkPreview& chunk) {
  if (plan_.choice.fields.empty() && !has_filters_) return true;
  DUNLIN_ASSIGN(const bool may_match, chunk.may_match());
  DUNLIN_ASSIGN(const ExactHours* const of_rows, may_match ? chunk.row_hours() : nullptr);
  if (of_rows == nullptr) return false;
  for (const ExactHours::Hour& hour : of_rows->hours) {
    DUNLIN_ASSIGN(const ChunkPreview::Match found, match(chunk, hour.start));
    if (found == ChunkPreview::Match::some) return false;
  }
  return true;
}

Result<void> TotalsTable::take_hours(ChunkPreview& chunk, Groups::Keys keys) {
  DUNLIN_ASSIGN(const ExactHours* const of_rows, chunk.row_hours());
  if (of_rows == nullptr || (needs_times_ && !of_rows->timed)) return {};
  const bool has_conditions = has_filters_ || !plan_.choice.fields.empty();
  const TimeSpan chosen =
      chunk.chunk().times().intersection(plan_.choice.times.value_or(kAllTimes));
  TimeSpan slice;
  std::uint32_t group = 0;  // of `slice`
  for (const ExactHours::Hour& hour : of_rows->hours) {
    const TimeSpan times = hour.times.intersection(chosen);
    if (times.empty()) continue;
    if (has_conditions) {
      DUNLIN_ASSIGN(const ChunkPreview::Match found, match(chunk, hour.start));
      if (found == ChunkPreview::Match::none) continue;
    }
    if (!slice.contains(times.first)) {
      slice = groups_.slice_at(times.first);
      group = groups_.find(keys, slice);
    }
    read_hour(hour.start);
    add_piece(group, {times, hour.count});
  }
  chunk.take();
  return {};
}

// Sets Source::totals to those of an hour. The hours of a chunk must come in ascending order.
void TotalsTable::read_hour(UtcMicros start) {
  for (Source& source : sources_) {
    source.totals = {};
    if (source.hours == nullptr) continue;
    const std::vector<ExactHours::Hour>& all = source.hours->hours;
    std::size_t& at = source.next_hour;
    while (at < all.size() && all[at].start < start) ++at;
    if (at == all.size() || all[at].start != start) continue;
    source.totals = {all[at].min, all[at].max, all[at].sum,
                     static_cast<std::uint32_t>(all[at].count), source.hours->integers};
  }
}

void TotalsTable::add_piece(std::uint32_t group, const Piece& piece) {
  resize_measures();
  for (Source& source : sources_) {
    if (!source.chosen) continue;
    const auto& [min, max, sum, count, integers] = source.totals;
    const auto whole = [](double number) { return static_cast<std::int64_t>(number); };
    if (!source.is_field()) {
      source.measure.add(
          group, NumberTotals<std::int64_t>{piece.rows, piece.times.first, piece.times.last});
    } else if (count > 0 && integers) {
      source.measure.add(group,
                         NumberTotals<std::int64_t>{count, whole(min), whole(max), whole(sum)});
    } else if (count > 0) {
      source.measure.add(group, NumberTotals<double>{count, min, max, sum});
    }
  }
}

}  // namespace dunlin::query
