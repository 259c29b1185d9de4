#pragma once

#include "common/query/buckets.h"
#include "common/series/warnings/read_set.h"

namespace dunlin::query {

class CounterSource;

// Finds the cells of one field of one series, on a walk in the order of time.
class FieldCells {
 public:
  // What the walks of one request share.
  struct Shared {
    Shared(BucketLayout& cells, ReadSet& said);
    bool follows_rhythm() const { return !computed && layout.request.hold == 0; }

    BucketLayout& layout;
    ReadSet& read_set;
    const TimeSpan range;
    const std::int64_t hold;
    const UtcMicros now;
    bool by_default = false;  // values hold only for the mean that `auto` stands for
    // The values are those of a ComputedCursor, which has applied `hold` to its operands.
    bool computed = false;
    CounterSource* counters = nullptr;  // only if the layout needs Input::counter
    std::vector<double> numbers = {};   // room to work in
  };
  // A cell, remembered for the next value.
  struct Place {
    TimeSpan bucket = {};
    std::size_t cell = 0;
  };

  // All arguments must outlive the walk. `inputs` are those of the layout that the field needs.
  FieldCells(Shared& of_request, GroupBuckets& of_series, std::size_t index,
             const std::string& called, Inputs inputs)
      : shared(of_request),
        layout(of_request.layout),
        group(of_series),
        field(index),
        name(called),
        needed(inputs) {}

  bool needs(Input input) const { return (needed & bit_of(input)) != 0; }
  std::size_t cell_at(UtcMicros time) {
    if (!place_.bucket.contains(time))
      place_ = {layout.bucket_at(time), layout.cell_at(group, time) + field};
    return place_.cell;
  }
  // Returns what holds in a cell, which gets a row.
  Held& held(std::size_t cell) {
    group.cells[cell].has_row = true;
    return group.held[cell];
  }
  // Calls `visit(cell, from, to)` for each bucket's share of the time [from, to) in the range. An
  // expired hour is not divided.
  template <typename Visit>
  void for_each_share(UtcMicros from, UtcMicros to, Visit visit);
  // Returns the time at which something between the values counts.
  UtcMicros place(UtcMicros time) {
    for (const TimeSpan& hour : expired_) {
      if (hour.contains(time)) return layout.place_expired(time);
    }
    return time;
  }
  // Returns whether a rollup whose place is `at` counts in one bucket of the range.
  bool counts(const Rollup& rollup, UtcMicros at) {
    return rollup.expired ? shared.range.contains(at) : layout.fits(rollup.times);
  }
  // Notes the hour of a rollup that counts at the time `at`.
  void enter_hour(const Rollup& expired, UtcMicros at);
  // Notes the time of a reading that has not expired.
  void leave_hour(UtcMicros raw) {
    last_raw_ = raw;
    if (!expired_.empty()) expired_.back().last = std::min(expired_.back().last, raw - 1);
  }
  // Notes that retention has deleted what some inputs need.
  void mark_unknown(TimeSpan times, int inputs);

  Shared& shared;
  BucketLayout& layout;
  GroupBuckets& group;
  const std::size_t field;
  const std::string& name;
  const Inputs needed;

 private:
  Place place_;
  // The last few expired hours in their order, without the parts from a raw reading on.
  std::vector<TimeSpan> expired_;
  UtcMicros last_raw_ = kAllTimes.first;
};

template <typename Visit>
void FieldCells::for_each_share(UtcMicros from, UtcMicros to, Visit visit) {
  const auto divide = [&](UtcMicros until) {
    until = std::min(until, shared.range.last + 1);
    for (UtcMicros at = std::max(from, shared.range.first); at < until && !layout.is_full();) {
      const std::size_t cell = cell_at(at);
      const UtcMicros end = std::min(until - 1, place_.bucket.last) + 1;
      visit(cell, at, end);
      at = end;
    }
  };
  for (const TimeSpan& hour : expired_) {
    const TimeSpan part = hour.intersection({from, to - 1});
    if (part.empty()) continue;
    divide(part.first);
    if (const UtcMicros at = layout.place_expired(part.first); shared.range.contains(at))
      visit(cell_at(at), part.first, part.last + 1);
    from = part.last + 1;
  }
  divide(to);
}

}  // namespace dunlin::query
