#pragma once

#include "common/query/computed.h"
#include "common/query/field_kinds.h"
#include "common/query/window_state.h"
#include "common/series/cursor.h"

namespace dunlin::query {

// Answers a SeriesRequest from a SeriesCursor, one series or group after the other.
//
// Totals take one pass in any order, and all else one pass in the order of time. That pass also
// gives the totals if values hold, unless summaries or archives may add to them. With two passes,
// all buckets are in memory at once.
//
// `auto` gives a measurement its mean over time. It gives the plain mean to a bucket in which no
// value holds for any time, or of whose values only totals are known.
//
// A computed value has a reading whenever one of its operands has. So its mean, minimum and maximum
// are those of the values as they hold, or else the operand that reports most often would decide.
//
// Errors: those of SeriesCursor, `too_large`, and `invalid_argument` for settings that do not go
// together.
class AggregateScan {
 public:
  // `context` must outlive the scan. `fields` replaces the request's `stream` and `fields`.
  AggregateScan(Snapshot& context, SeriesRequest request, ChosenFields fields);
  AggregateScan(const AggregateScan&) = delete;
  AggregateScan& operator=(const AggregateScan&) = delete;

  // Returns the next series or group, or null at the end. It is valid until the next call. With
  // `group_by`, its `log` is null if it spans devices, and its `tags` are those of the group.
  Result<const GroupBuckets*> next();
  // Makes next() return `too_large` for fewer cells, if the caller can ask again in parts.
  void limit_cells(std::size_t cells_max) { layout_.cells_max = cells_max; }
  // Returns one of the request's `aggregates`, by its index, for a cell of the current group.
  Value value(std::size_t aggregate, std::size_t cell) const;
  // Returns the aggregate that `auto` stands for in a cell of the current group.
  const Aggregate& chosen(std::size_t cell) const;

 private:
  // What the scan has for one series of the cursor.
  struct Member {
    GroupBuckets* group = nullptr;
    std::vector<WindowState> states = {};  // by field
    std::vector<FieldKind> kinds = {};     // by field; `unknown` once the group knows of its values
  };

  SeriesRequest with_choices(SeriesRequest request);
  const Aggregate& aggregate_of(FieldKind kind) const;
  void find_kinds(const Series& series, Member& found);
  void choose_kinds(const Batch& batch, Member& of_series);
  Result<void> start();
  Result<void> read_computed();
  void open_totals();
  void open_ordered();
  Member& member(std::uint32_t series);
  bool has_other_totals() const;
  Result<void> read_other_totals(const ReadSet& at_start);
  void add_rows(const Batch& batch, std::size_t begin, std::size_t end);
  void add_rollups(const Batch& batch, TimeSpan times);
  Result<void> add_totals(const Batch& batch);
  Result<void> add_ordered(const Batch& batch);
  UtcMicros end_of_holding(std::optional<UtcMicros> newest) const;
  void finish_all();
  void finish(Member& of_series, std::optional<UtcMicros> newest);
  Result<GroupBuckets*> read_group();
  Result<void> fill(std::size_t field);
  bool has_mean_over_time(std::size_t cell) const;
  Value held_value(std::string_view aggregate, std::size_t cell) const;
  Value value_between(const Point& before, const Point& after, UtcMicros time) const;

  Snapshot& context_;
  ChosenFields fields_;
  const ComputedValue* const computed_;  // null for a stream
  // with_choices() sets the members before `request_`.
  std::size_t named_ = 0;                     // how many of the `aggregates` the caller has named
  std::optional<std::size_t> held_mean_;      // the one that stands in for the mean
  std::optional<std::size_t> plain_mean_;     // the one that stands in for the mean over time
  std::optional<FieldKinds> kinds_;           // empty unless kinds matter
  std::map<FieldKind, std::size_t> choices_;  // the last of the `aggregates`, which serve `auto`
  Inputs named_inputs_ = 0;                   // those of the other aggregates
  const SeriesRequest request_;
  BucketLayout layout_;
  FieldCells::Shared shared_;
  std::optional<CounterSource> counters_;

  bool started_ = false;
  bool orders_totals_ = false;          // the pass in the order of time adds the totals
  std::optional<SeriesCursor> cursor_;  // empty once all groups are complete
  std::unique_ptr<ComputedCursor> computed_cursor_;
  std::deque<Member> members_;  // by the id of the series
  std::size_t states_ = 0;
  std::deque<GroupBuckets> groups_;
  // Joins the series of a group, and those of two passes. A single pass for totals needs neither.
  std::optional<std::map<std::string, GroupBuckets*>> by_key_;
  GroupBuckets* current_ = nullptr;
};

// Checks that the tags of `where` and `group_by` exist, because a misspelt tag would match nothing,
// or put all sensors into one group. Turns a group by `device` into `by_device`.
Result<void> resolve_tags(SeriesRequest& request, const Catalog::Stream& stream);

}  // namespace dunlin::query
