#pragma once

#include "common/query/counter_state.h"
#include "common/query/silence_watch.h"

namespace dunlin::query {

// Follows one field of one series in the order of time, and feeds the cells of its group with the
// values and with what happens between them. docs/reference/sql.md, "Aggregates", has the rules.
class WindowState {
 public:
  explicit WindowState(const FieldCells& cells)
      : cells_(cells),
        ends_(cells.layout.fills || cells.needs(Input::first) || cells.needs(Input::last)),
        counter_(cells.needs(Input::counter) ? std::make_unique<CounterState>(cells) : nullptr) {}

  // Returns whether a rollup is as good as its readings.
  static bool accepts(const FieldCells::Shared& shared, const Rollup& rollup);

  void add(const Batch& batch, std::size_t begin, std::size_t end);
  void add(const Rollup& rollup);
  std::optional<UtcMicros> last_time() const {
    return last_ ? std::optional(last_->time) : std::nullopt;
  }
  // Ends the series. Its last value holds until `end`.
  void finish(UtcMicros end);

 private:
  struct Sample {
    UtcMicros time;
    Provenance from;
    Datum value;  // null if retention has deleted it
  };

  void keep_text();

  std::size_t numbers_cell_at(UtcMicros time);
  bool add_moments(const Rollup& rollup, UtcMicros at);
  void add_numbers(UtcMicros time, std::span<const double> numbers);
  void add_end(const Sample& sample, UtcMicros at);
  bool is_behind(const Sample& sample) const;
  void move_to(const Sample& sample);
  void hold_until(UtcMicros until);
  void warn_of_silence();
  void add_sequence(const Rollup& rollup, UtcMicros at, bool whole);
  void hold_within(const Rollup& rollup, UtcMicros at);
  void add_overlapping(const Sample& first, const Sample& last);

  FieldCells cells_;
  const bool ends_;  // see BucketLayout::ends

  std::optional<std::size_t> numbers_cell_;
  std::optional<Sample> last_;
  std::vector<char> text_;  // of `last_`

  SilenceWatch silence_;
  std::unique_ptr<CounterState> counter_;  // if the field needs Input::counter
};

}  // namespace dunlin::query
