#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <utility>

// How the values of a counter become its increase. docs/reference/sql.md, "Counters", has the rules
// for users. Queries and the writer of rollups share them.
namespace dunlin::series {

// Returns whether a counter has started again from 0. A fall by up to a tenth is only jitter.
inline bool is_reset(double before, double after) {
  return after >= 0 && after < 0.9 * before;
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

// Recognises a counter that stays far off for a few values and then jumps back. That may be a fault
// of the sensor, or a reset beside a burst as in a rain gauge. So it counts, with a warning.
class ReboundDetector {
 public:
  static constexpr std::size_t kValuesMax = 5;

  // Takes the next step of the counter. If it is such a jump, returns how many values were off.
  // Returns at least 1 for a fall below zero, which a query must see too.
  std::size_t step(double from, double to) {
    recent_[steps_++ % recent_.size()] = from;
    return std::max(
        {after_leap(from, to), since_same_level(to), std::size_t{falls_below_zero(from, to)}});
  }

 private:
  // Counts the values since the counter was within a tenth of `to`, if it has left with a jump.
  std::size_t since_same_level(double to) const {
    for (std::size_t off = 0; off <= kValuesMax && off < steps_; ++off) {
      const double value = recent_[(steps_ - 1 - off) % recent_.size()];
      if (value < 0.9 * to || to < 0.9 * value) continue;
      if (off == 0 || to <= 0) return 0;
      const double next = recent_[(steps_ - off) % recent_.size()];
      return next < 0.9 * value || value < 0.9 * next ? off : 0;
    }
    return 0;
  }

  // Counts the values since a leap or a fall that is so large that the level need not be the same.
  std::size_t after_leap(double from, double to) {
    constexpr double kLeapMin = 1000;
    low_ += 1;
    high_ += 1;
    if (is_reset(from, to)) {
      fell_from_ = from;
      low_ = 0;
      return high_ <= kValuesMax ? std::exchange(high_, kValuesMax) : 0;
    }
    if (to >= 2 * from && to - from >= kLeapMin) high_ = 0;
    const bool returns = from <= fell_from_ / 10 && to >= 0.9 * fell_from_ && to <= 2 * fell_from_;
    return low_ <= kValuesMax && returns ? low_ : 0;
  }

  std::array<double, 8> recent_ = {};  // a ring buffer of the last values
  std::size_t steps_ = 0;
  double fell_from_ = 0;
  std::size_t low_ = kValuesMax, high_ = kValuesMax;  // the steps since the last reset, and leap
};

}  // namespace dunlin::series
