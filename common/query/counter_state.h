#pragma once

#include "common/query/counter_source.h"
#include "common/query/field_cells.h"
#include "common/series/cursor.h"
#include "common/series/rollups/counter.h"

namespace dunlin::query {

// Follows one counter in the order of time, and feeds the cells of its group with its increase.
// docs/reference/sql.md, "Counters", has the rules.
class CounterState {
 public:
  // It walks with a copy of `cells`, because it counts a value only after it has seen later ones.
  CounterState(const FieldCells& cells, const Series& series);

  // Makes a cursor also return the values around its range on which the increase depends.
  static void add_neighbours(Selector& selector, SeriesCursor::Hints& hints);

  void add(const Batch& batch, std::size_t begin, std::size_t end);
  void add(const Rollup& rollup, UtcMicros at);  // `at` is from BucketLayout::place()
  void finish();

 private:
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
  // `later` is the next value, if the pending one is not the first of a rollup.
  void accept_pending(std::optional<double> later = {});
  const ExchangeMark* mark_at(TimeSpan times) const;
  double amount_of_jump(const CounterStep& step, std::optional<double> later);
  const CounterCourse& course_around(TimeSpan step);
  void add_rise(UtcMicros time, const Accumulator::Rise& rise);
  void flush_rise();
  void warn_of_spreading();
  void warn(const char* sentence, const CounterStep& step,
            const series::ReadSet::Advice& advice = {});

  FieldCells cells_;
  const Catalog::Log& log_;
  const std::string tags_;
  const std::vector<ExchangeMark> marks_;
  std::optional<Moment> last_;

  // A value of a counter is pending until the next one tells whether it is an outlier.
  std::optional<CounterValue> accepted_, pending_;
  // The value before the accepted one, and the last one that differs from it. Nothing is unknown.
  std::optional<double> earlier_, other_;
  bool ends_rollup_ = false;  // the accepted value is the last of a rollup of several
  std::size_t away_ = 0;      // so many further steps may belong to a detour
  // Only a jump needs the course of the counter. It serves the steps within `judged_`.
  std::optional<CounterCourse> course_;
  TimeSpan judged_;
  // The least and the greatest end of the last rollups, if these have no reset.
  std::optional<std::pair<double, double>> steady_;
  FieldCells::Place rise_place_;
  Accumulator::Rise rise_;  // of this series at `rise_place_`
  // All steps, and the longest one that an edge of a bucket or of the range divides.
  struct Steps {
    double count = 0, amount = 0, micros = 0;
    void add(const Steps& more) {
      count += more.count;
      amount += std::abs(more.amount);
      micros += more.micros;
    }
  };
  Steps steps_, divided_;
  UtcMicros divided_from_ = 0;
};

}  // namespace dunlin::query
