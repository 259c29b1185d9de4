#pragma once

#include "common/query/counter_state.h"
#include "common/query/holding.h"

namespace dunlin::query {

// Follows one field of one series in the order of time, and feeds the cells of its group with the
// values and with what happens between them. docs/reference/sql.md, "Aggregates", has the rules.
class WindowState {
 public:
  // `earlier` is the rhythm of the values before the range.
  WindowState(const FieldCells& cells, const Series& series, const Rhythm& earlier);

  // Returns whether a rollup is as good as its readings.
  static bool accepts(const FieldCells::Shared& shared, const Rollup& rollup);

  void add(const Batch& batch, std::size_t begin, std::size_t end);
  void add(const Rollup& rollup);
  std::optional<UtcMicros> last_time() const {
    return holding_ ? holding_->last_time() : std::nullopt;
  }
  // Ends the series. Its last value holds at most until `end`.
  void finish(UtcMicros end);

 private:
  struct Sample {
    UtcMicros time;
    Provenance from;
    Datum value;  // null if retention has deleted it
  };

  std::size_t numbers_cell_at(UtcMicros time);
  bool add_moments(const Rollup& rollup, UtcMicros at);
  void add_numbers(UtcMicros time, std::span<const double> numbers);
  void add_end(const Sample& sample, UtcMicros at);

  FieldCells cells_;
  const bool ends_;  // see BucketLayout::ends

  std::optional<std::size_t> numbers_cell_;
  std::unique_ptr<Holding> holding_;       // if the field needs Input::weighted or Input::states
  std::unique_ptr<CounterState> counter_;  // if the field needs Input::counter
};

}  // namespace dunlin::query
