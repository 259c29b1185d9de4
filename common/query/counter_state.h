#pragma once

#include "common/query/field_cells.h"
#include "common/series/cursor.h"
#include "common/series/rollups/counter.h"

namespace dunlin::query {

// Follows one counter in the order of time, and feeds the cells of its group with its increase.
// docs/reference/sql.md, "Counters", has the rules.
class CounterState {
 public:
  // It walks with a copy of `cells`, because it counts a value only after it has seen later ones.
  explicit CounterState(const FieldCells& cells) : cells_(cells) {}

  // Makes a cursor also return the values around its range on which the increase depends.
  static void add_neighbours(Selector& selector, SeriesCursor::Hints& hints);
  // Returns whether a rollup of several values tells the increase as well as its readings.
  static bool accepts(const Rollup& rollup) { return rollup.resets >= 0; }

  void add(const Batch& batch, std::size_t begin, std::size_t end);
  void add(const Rollup& rollup, UtcMicros at);  // `at` is from BucketLayout::place()
  void finish();

 private:
  static constexpr std::size_t kValuesBefore = ReboundDetector::kValuesMax + 1;
  static constexpr std::size_t kValuesAfter = ReboundDetector::kValuesMax + 2;

  struct Moment {
    UtcMicros time;
    Provenance from;
  };
  struct CounterValue {
    UtcMicros time;
    std::optional<double> number;  // nothing if it is unknown
    std::uint8_t decimals;
  };

  bool is_behind(const Moment& next) const;
  void add_value(const Moment& when, const Datum& value);
  void add_sequence(const Rollup& rollup, UtcMicros at, bool whole);
  void add_overlapping(UtcMicros begin, const Moment& end, const Datum& first, const Datum& last,
                       bool steady);

  void count(const CounterValue& next);
  void accept_pending();
  void add_rise(UtcMicros time, const Accumulator::Rise& rise);
  void flush_rise();
  void warn_of_spreading();
  void warn(const char* sentence, const CounterValue& value);

  FieldCells cells_;
  std::optional<Moment> last_;

  // A value of a counter is pending until the next one tells whether it is an outlier.
  std::optional<CounterValue> accepted_, pending_;
  ReboundDetector rebounds_;
  std::size_t steps_since_range_ = ReboundDetector::kValuesMax;  // 0 if the last step was in it
  // The least and the greatest end of the last rollups, if these have no reset.
  std::optional<std::pair<double, double>> steady_;
  FieldCells::Place rise_place_;
  Accumulator::Rise rise_;  // of this series at `rise_place_`
  // All steps, and the longest one that an edge of a bucket or of the range divides.
  struct Steps {
    double count = 0, amount = 0, micros = 0;
    void add(double more, double rise, double length) {
      count += more;
      amount += std::abs(rise);
      micros += length;
    }
  };
  Steps steps_, divided_;
  UtcMicros divided_from_ = 0;
};

}  // namespace dunlin::query
