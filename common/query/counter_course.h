#pragma once

#include <functional>

#include "common/query/series_names.h"
#include "common/series/batch.h"
#include "common/series/rollups/counter.h"

namespace dunlin::query {

// The way of a counter from one value to the next.
struct CounterStep {
  TimeSpan times = {};
  double from = 0, to = 0;
  double amount = 0;  // what counts unless the step is a part of a dropout, or an exchange
};

// Keeps the values of one counter for some weeks, and tells from them what a jump means. It joins
// the ordinary values of each hour, so that readings and their rollups give the same verdict.
class CounterCourse {
 public:
  // A verdict depends on the values within this distance from its step.
  static constexpr std::int64_t kWeekMicros = 7 * kDayMicros;
  static constexpr std::int64_t kMarginMicros = kWeekMicros + kDropoutMicrosMax + kDayMicros;

  // largest_step() considers the steps that end in `watched`, unless `is_marked` their times.
  explicit CounterCourse(TimeSpan watched = {}, std::function<bool(TimeSpan)> is_marked = {})
      : watched_(watched), is_marked_(std::move(is_marked)) {}

  // These functions take the values in the order of time, and ignore those that come out of order.
  void add(UtcMicros time, double number);
  void add(const Rollup& rollup);
  void finish();  // call it once, before the functions below

  // Returns the amount of a step into, in or out of a dropout, and nothing for any other step.
  std::optional<double> amount_in_dropout(const CounterStep& step) const;
  enum class Jump : std::uint8_t { consumption, doubtful, exchange };
  // Judges a step for which is_lone_jump() holds.
  Jump judge(const CounterStep& step) const;
  // Returns the step with the largest amount. A rollup of several values counts as one step.
  std::optional<CounterStep> largest_step(bool with_dropouts) const;

 private:
  // Some values of one hour, with no jump among them.
  struct Piece : CounterStretch {
    double rise = 0;
    double counted = 0;          // the sum of all rises and steps up to `first`, without excursions
    std::size_t excursions = 0;  // how many have begun up to this piece
    // If the piece begins an excursion, the piece that ends it, and the other way round; else 0.
    std::size_t returns_at = 0, left_at = 0;
    // If the step into the piece belongs to a detour, the first piece of that; else 0.
    std::size_t detour = 0;
  };
  // What the counter has counted on one side of a jump, and in which time.
  struct Side {
    double amount = 0, micros = 0;
    std::size_t excursions = 0;
  };

  void add_piece(const Piece& next);
  void accept_pending();
  bool is_watched(TimeSpan step) const;
  void watch(const CounterStep& step);
  void add_up();
  void find_detours();
  CounterStep step_into(std::size_t piece) const;
  std::size_t find(const CounterStep& step) const;  // returns the piece after it, or 0
  Side between(std::size_t first, std::size_t last) const;
  Side week_before(std::size_t piece) const;
  Side week_from(std::size_t piece) const;
  bool is_dropout(std::size_t left_at) const;

  TimeSpan watched_;
  std::function<bool(TimeSpan)> is_marked_;
  std::size_t apart_ = 0;  // so many further values may belong to a detour, and join no piece
  std::vector<Piece> pieces_;
  std::optional<Piece> pending_;  // the next value may show that it is an outlier
  bool overflows_ = false;        // the values jump too often for a counter, so no piece stays
  std::optional<CounterStep> largest_;  // of the steps within pieces
};

}  // namespace dunlin::query
