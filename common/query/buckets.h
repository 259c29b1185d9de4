#pragma once

#include "common/query/request.h"
#include "common/series/batch.h"

namespace dunlin::query {

using Input = AggregateType::Input;
using Inputs = std::uint8_t;  // a set of Input
constexpr Inputs bit_of(Input input) {
  return static_cast<Inputs>(1U << static_cast<unsigned>(input));
}

// The buckets of one series or group. A *cell* is one field in one bucket.
struct GroupBuckets {
  const Catalog::Log* log = nullptr;  // of its first series
  std::string tags = {};              // JSON; only if the request has no `label`
  std::string label = {};
  UtcMicros first_time = std::numeric_limits<UtcMicros>::max();  // of the earliest reading
  // Maps the start of each bucket to its first cell. Without buckets, the only start is 0.
  std::map<UtcMicros, std::size_t> buckets = {};

  struct Cell {
    bool has_row = false;
    Inputs unknown = 0;  // retention has deleted what these need
  };
  // An aggregate is a running accumulator, and then its result.
  struct Slot {
    std::unique_ptr<Accumulator> running = {};
    Value result = {};
  };
  // These vectors are by cell, and empty unless the request needs them.
  std::vector<Cell> cells = {};
  std::vector<Totals> totals = {};
  std::vector<Held> held = {};
  std::vector<Point> first = {}, last = {};  // a filled cell has a value that does not exist()
  std::vector<Slot> slots = {};              // one for each aggregate with an accumulator
  // For each field, the nearest values outside the range. Only a fill needs them.
  std::vector<Point> before = {}, after = {};
  // For each field, the kind that chooses the aggregate `auto`. Empty if all are measurements.
  struct Choice {
    FieldKind kind;
    bool has_values = false;  // a series of that kind has had a value
    bool mixed = false;       // so has a series of another kind
  };
  std::vector<Choice> choices = {};
  HourlyPoints hourly = {};
  bool has_expired = false;  // rollups stand in for some deleted readings
};

// Says what the cells of a request hold, and keeps their memory within limits.
class BucketLayout {
 public:
  // `asked` must outlive the layout.
  BucketLayout(const SeriesRequest& asked, std::size_t field_count);

  bool needs(Input input) const { return (inputs & bit_of(input)) != 0; }
  bool holds() const { return needs(Input::weighted) || needs(Input::states); }

  // Returns the bucket of a time. Local buckets are slow to find, so it remembers them.
  TimeSpan bucket_at(UtcMicros time) {
    return recent_.contains(time) ? recent_ : find_bucket(time);
  }
  // Returns whether some times lie in the range and in one bucket.
  bool fits(TimeSpan times) {
    return request.range().contains(times) && times.last <= bucket_at(times.first).last;
  }
  // Moves an expired time into the bucket and the range to which its hour belongs.
  UtcMicros place_expired(UtcMicros time);
  // Returns the time at which a rollup counts for a group, and notes an expired hour in the group.
  UtcMicros place(GroupBuckets& group, const Rollup& rollup);
  // Returns the first cell of the bucket of a time, which it adds if necessary.
  std::size_t cell_at(GroupBuckets& group, UtcMicros time);

  // Calls `visit` for the accumulators of a cell that take one of some inputs.
  template <typename Visit>
  void feed(GroupBuckets& group, std::size_t cell, Inputs wanted, Visit visit) {
    for (std::size_t i = 0; i < accumulated.size(); ++i) {
      if ((bit_of(accumulated[i]->type->input) & wanted) == 0) continue;
      std::unique_ptr<Accumulator>& running = group.slots[cell * accumulated.size() + i].running;
      if (running == nullptr) running = accumulated[i]->accumulator();
      bytes_ -= running->bytes;
      visit(*running);
      bytes_ += running->bytes;
      group.cells[cell].has_row = true;
    }
  }
  // Replaces these accumulators with their results.
  void finish(GroupBuckets& group, std::size_t cell, Inputs wanted);
  void release(GroupBuckets& group);  // empties a group

  bool is_full() const { return cells_ * (1 + accumulated.size() / 4) > cells_max; }
  Result<void> check_size() const;  // returns `too_large` beyond the limits

  const SeriesRequest& request;
  const std::size_t fields;
  const bool fills;  // with the previous value or a line
  std::size_t cells_max = kSeriesLinesMax;
  Inputs inputs = 0;
  bool ends = false;                          // the cells have their first and last value
  std::vector<const Aggregate*> accumulated;  // by slot

 private:
  TimeSpan find_bucket(UtcMicros time);

  TimeSpan recent_;
  std::map<UtcMicros, UtcMicros> starts_by_end_;
  std::size_t cells_ = 0, bytes_ = 0;
};

}  // namespace dunlin::query
