#pragma once

#include "common/query/buckets.h"
#include "common/query/silence_watch.h"
#include "common/series/rollups/counter.h"

namespace dunlin::query {

// Follows one field of one series in the order of time, and feeds the cells of its group with the
// values and with what happens between them. docs/reference/sql.md, "Aggregates", has the rules.
class WindowState {
 public:
  // What the states of one request share.
  struct Shared {
    Shared(BucketLayout& cells, ReadSet& said);
    bool accepts(const Rollup& rollup) const;  // whether it is as good as its readings

    BucketLayout& layout;
    ReadSet& read_set;
    const TimeSpan range;
    const std::int64_t hold;
    // The values are those of a ComputedCursor, which has applied `hold` to its operands.
    bool computed = false;
    std::vector<double> numbers = {};  // room to work in
  };
  // All arguments must outlive the state. `inputs` are those of the layout that the field needs.
  WindowState(Shared& shared, GroupBuckets& group, std::size_t field, const std::string& name,
              Inputs inputs)
      : shared_(shared),
        layout_(shared.layout),
        group_(group),
        field_(field),
        name_(name),
        inputs_(inputs),
        ends_(layout_.fills || needs(Input::first) || needs(Input::last)) {}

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
  struct CounterValue {
    UtcMicros time;
    std::optional<double> number;  // nothing if it is unknown
    std::uint8_t decimals;
  };
  // A cell, remembered for the next value.
  struct Place {
    TimeSpan bucket = {};
    std::size_t cell = 0;
  };

  bool needs(Input input) const { return (inputs_ & bit_of(input)) != 0; }
  std::size_t cell_at(UtcMicros time);
  template <typename Visit>
  void for_each_share(UtcMicros from, UtcMicros to, Visit visit);
  void enter_hour(const Rollup& expired, UtcMicros at);
  void leave_hour(UtcMicros raw);
  UtcMicros place(UtcMicros time);
  void mark_unknown(TimeSpan times, int inputs);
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
  void add_overlapping(const Sample& first, const Sample& last, bool steady);

  void count(const CounterValue& next);
  void accept_pending();
  void add_rise(UtcMicros time, const Accumulator::Rise& rise);
  void flush_rise();
  void warn_of_spreading();
  void warn(const char* sentence, const CounterValue& value);

  Shared& shared_;
  BucketLayout& layout_;
  GroupBuckets& group_;
  const std::size_t field_;
  const std::string& name_;
  const Inputs inputs_;
  const bool ends_;  // see BucketLayout::ends

  Place place_;
  std::optional<std::size_t> numbers_cell_;
  std::optional<Sample> last_;
  std::vector<char> text_;  // of `last_`
  // The last few expired hours in their order, without the parts from a raw reading on.
  std::vector<TimeSpan> expired_;
  UtcMicros last_raw_ = kAllTimes.first;

  SilenceWatch silence_;

  // A value of a counter is pending until the next one tells whether it is an outlier.
  std::optional<CounterValue> accepted_, pending_;
  ReboundDetector rebounds_;
  std::size_t steps_since_range_ = ReboundDetector::kValuesMax;  // 0 if the last step was in it
  // The least and the greatest end of the last rollups, if these have no reset.
  std::optional<std::pair<double, double>> steady_;
  Place rise_place_;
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
