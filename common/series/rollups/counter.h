#pragma once

#include <cmath>
#include <cstddef>

#include "common/series/selector.h"

// How the values of a counter become its increase. docs/reference/sql.md, "Counters", has the rules
// for users. Queries and the writer of rollups share them.
namespace dunlin::series {

// Returns whether a counter has started again from 0. A fall by up to a tenth is only jitter.
inline bool is_reset(double before, double after) {
  return after >= 0 && after < 0.9 * before;
}

inline double amount_of_step(double before, double after) {
  return is_reset(before, after) ? after : after - before;
}

// Returns whether a counter has become negative. That may be an error code or a meter that runs
// backwards, so the fall counts, with a warning.
inline bool falls_below_zero(double before, double after) {
  return after < 0 && before > 0;
}

// Returns whether a counter has left its course for one value, and then gone on where it was.
// `before` is the last value that is no outlier. A counter that more than doubles over two steps
// is small and restarts often, so only a hundredfold spike stands out.
inline bool is_outlier(double before, double value, double after) {
  if (value < 0 && before > 0 && after >= 0) return true;
  if (after <= 0 || after < 0.9 * before) return false;
  const bool resumes = after <= 2 * before;
  if (value < 0.9 * before) return resumes;
  return after < 0.9 * value && (resumes || value >= 100 * after);
}

// Smaller steps are common in counters that have just started, and do little harm.
inline constexpr double kJumpMin = 10;
inline constexpr std::int64_t kDropoutMicrosMax = 3 * kDayMicros;

// Returns whether a value is so far from the level of a counter that it may be a dropout.
inline bool is_far_off(double level, double value) {
  return level > 0 && (value < 0.9 * level || level < 0.9 * value) &&
         (value <= 0 || std::abs(level - value) >= kJumpMin);
}

// Returns whether a counter is back at its level. The first tips of a rain gauge always reach the
// same few values.
inline bool is_back(double level, double value) {
  return std::abs(value - level) <= level / 10 && (value != level || level >= 3);
}

// Returns whether a step is large enough for the exchange of a meter.
inline bool is_large(double before, double after) {
  return std::abs(after - before) >= std::abs(before) / 100 &&
         std::abs(amount_of_step(before, after)) >= kJumpMin;
}

// Returns whether a step may be a part of a dropout, or an exchange.
inline bool is_jump(double before, double after) {
  return std::abs(after - before) >= std::abs(before) / 100 &&
         (is_large(before, after) || is_far_off(before, after) || is_far_off(after, before));
}

// Returns whether the middle one of three steps is large, and a hundred times each of the others.
inline bool is_lone_jump(double earlier, double before, double after, double later) {
  return is_large(before, after) &&
         100 * std::max(std::abs(before - earlier), std::abs(later - after)) <=
             std::abs(amount_of_step(before, after));
}

// One or several consecutive values of a counter.
struct CounterStretch {
  TimeSpan times = {};
  double first = 0, last = 0;
  bool single = true;
  bool steady = true;  // all its values are `first`
};

// In an *excursion*, a counter stands far off for several values, and then jumps back. If the
// stretch `begin` starts one, returns the stretch that is back, and else 0. `at(i)` returns each of
// `size` stretches, which have no outliers.
template <typename At>
std::size_t end_of_excursion(std::size_t begin, std::size_t size, At at) {
  const CounterStretch &level = at(begin - 1), &off = at(begin);
  if (!is_far_off(level.last, off.first)) return 0;
  std::size_t end = begin;
  while (end < size && at(end).steady && at(end).first == off.first) ++end;
  if (end == size || end - begin < (off.single ? 2U : 1U)) return 0;
  const CounterStretch& back = at(end);
  const bool returns = is_back(level.last, back.first) && is_far_off(back.first, off.first) &&
                       back.times.first - level.times.last <= kDropoutMicrosMax;
  return returns ? end : 0;
}

// In a *detour*, a few values are far off, and need not be equal. Each is a stretch of its own.
inline constexpr std::size_t kDetourValuesMax = 5;

// As end_of_excursion(), for a detour that is no excursion.
template <typename At>
std::size_t end_of_detour(std::size_t begin, std::size_t size, At at) {
  const CounterStretch& level = at(begin - 1);
  std::size_t end = begin;
  while (end < size && end - begin < kDetourValuesMax && at(end).single &&
         is_far_off(level.last, at(end).first))
    ++end;
  if (end == begin || end == size) return 0;
  const CounterStretch& back = at(end);
  const bool returns = is_back(level.last, back.first) &&
                       is_far_off(back.first, at(end - 1).first) &&
                       back.times.first - level.times.last <= kDropoutMicrosMax;
  return returns && end_of_excursion(begin, size, at) == 0 ? end : 0;
}

}  // namespace dunlin::series
