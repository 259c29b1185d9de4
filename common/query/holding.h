#pragma once

#include "common/query/field_cells.h"
#include "common/series/rhythm.h"

namespace dunlin::query {

// Lets each value of one field of one series hold until the next one, and feeds the cells of its
// group with that. docs/reference/sql.md, "Holding", has the rules.
class Holding {
 public:
  // `earlier` is the rhythm of the values before the range.
  Holding(const FieldCells& cells, const Rhythm& earlier) : cells_(cells), rhythm_(earlier) {}

  // Returns whether a rollup of several values in one bucket holds as its readings do.
  static bool accepts(const FieldCells::Shared& shared, const Rollup& rollup);

  void add(const Batch& batch, std::size_t begin, std::size_t end);
  void add(const Rollup& rollup, UtcMicros at);  // `at` is from BucketLayout::place()
  std::optional<UtcMicros> last_time() const {
    return last_ ? std::optional(last_->time) : std::nullopt;
  }
  // Ends the series. Its last value holds at most until `end`.
  void finish(UtcMicros end);

 private:
  struct Sample {
    UtcMicros time;
    Provenance from;
    Datum value;  // null if retention has deleted it
  };

  bool is_behind(const Sample& sample) const;
  void move_to(const Sample& sample);
  std::size_t add_close_values(const Batch& batch, std::size_t row, std::size_t end);
  UtcMicros end_of_holding(UtcMicros next) const;
  void hold_until_value(UtcMicros next);
  void hold_for_a_week(UtcMicros until);
  UtcMicros end_of_week() const;
  void hold(UtcMicros from, UtcMicros until);
  void hold_within(const Rollup& rollup, UtcMicros at);
  void add_overlapping(const Sample& first, const Sample& last);
  void keep_text();

  FieldCells cells_;
  Rhythm rhythm_;
  std::optional<Sample> last_;
  std::vector<char> text_;  // of `last_`
};

}  // namespace dunlin::query
