#pragma once

#include <cstddef>

// How the values of a counter become its increase. docs/guides/sql.md, "Counters", has the rules
// for users. Queries and the writer of rollups share them.
namespace dunlin::query {

// Returns whether a counter has started again from 0. A fall by up to a tenth is only jitter.
inline bool is_reset(double before, double after) {
  return after >= 0 && after < 0.9 * before;
}

// Returns whether a counter has left its course for one value, and then gone on where it was.
// `before` is the last value that is no outlier. A counter that more than doubles over two steps
// is small and restarts often, so only a hundredfold spike stands out.
inline bool is_outlier(double before, double value, double after) {
  if (after <= 0 || after < 0.9 * before) return false;
  const bool resumes = after <= 2 * before;
  if (value < 0.9 * before) return resumes;
  return after < 0.9 * value && (resumes || value >= 100 * after);
}

// Recognises a counter that stays low for a few values and then jumps back. That may be a fault of
// the sensor, or a reset before a burst as in a rain gauge. So it counts, with a warning.
class ReboundDetector {
 public:
  static constexpr std::size_t kLowValuesMax = 5;

  // Takes the next step of the counter, and returns whether it is such a jump.
  bool step(double from, double to) {
    if (is_reset(from, to)) {
      fell_from_ = from;
      low_values_ = 0;
      return false;
    }
    return ++low_values_ <= kLowValuesMax && fell_from_ > 0 && from <= fell_from_ / 10 &&
           to >= 0.9 * fell_from_ && to <= 2 * fell_from_;
  }

 private:
  double fell_from_ = 0;
  std::size_t low_values_ = 0;
};

}  // namespace dunlin::query
