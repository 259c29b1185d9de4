#pragma once

#include "gateway/influxql/rollups.h"
#include "gateway/influxql/subquery.h"
#include "gateway/influxql/transforms.h"

namespace dunlin::influxql {

// The values of one call for the current group.
struct Track {
  Call call;               // its names are bound to the slots of its Pass
  Type type = Type::null;  // of the input; `null` if the measurement has no such field
  std::size_t column = 0;  // of the input in the stream
  TimeRange range = {};    // derivative() and its kin begin a bucket early
  std::vector<Sample> samples = {};
  std::vector<Transform> transforms = {};
  std::unique_ptr<Reducer> reducer = {};
  std::optional<Reducer::Bucket> bucket = {};  // the bucket that `reducer` has values of
  bool any_order = false;  // the values of the current group do not come by time
  // While readings come in any order, the other buckets wait here, by their start.
  struct Parked {
    std::int64_t end = 0;
    std::unique_ptr<Reducer> reducer = {};
  };
  std::map<std::int64_t, Parked> parked = {};
  std::size_t parked_bytes = 0;
  std::set<std::int64_t> unknown = {};  // the starts of the buckets that rollups cannot answer

  std::size_t bytes() const;
};

// What the passes of one SELECT over one measurement have in common.
struct Selection {
  const Plan& plan;
  Session& session;
  Scope scope;                               // with the statement's own range and tags
  const Measurement* measurement = nullptr;  // null if the plan reads subqueries
  std::deque<Track> tracks = {};             // one for each call of the plan
  SampleStore store = {};
  // The expired hours of the current group that have one value in place of several.
  series::HourlyPoints hourly = {};
  std::size_t hourly_rows = 0;  // how many rows of the group stand for these hours

  // Works like Measurement::bind(). For subqueries, the columns are those of Plan::inputs.
  void bind(Expr& expr, Slots& slots) const;
  Type type_of_column(std::size_t column) const;
  // Returns `too_large` if the tracks hold too much, and `timeout`.
  Result<void> check_limits() const;

  // Returns the nearest outer statement that has functions, or null.
  const Plan* consumer() const;
  // Notes that an expired hour gives one value in place of several. Returns an error if this or an
  // outer statement would make a wrong total or mean of these values.
  Result<void> add_hourly(UtcMicros hour);
  // Takes the number of rows with values that a group had. Returns an error if only some stand for
  // hours, and an outer mean of the whole range would weigh them all alike.
  Result<void> check_weights(std::size_t rows) const;
  // Notes that rollups cannot give a track a value at a time. Returns an error if that would make a
  // total or an outer statement wrong.
  Result<void> add_unknown(Track& track, std::int64_t time) const;
  // Returns the start of the bucket of a time; 0 without GROUP BY time().
  std::int64_t bucket_of(std::int64_t time) const;
};

// One scan of a measurement or of subqueries, which feeds some tracks group by group. It translates
// a statement into a query::SeriesRequest or a SubqueryScan.
class Pass {
 public:
  // What the scan delivers: totals from hourly rollups where it can, the newest values from the
  // index of series, or all readings in one of two orders.
  enum class Mode { totals, latest, oldest_first, newest_first };
  static Mode mode_for(const Selection& selection, const Track& track);

  Pass(Selection& selection, Mode mode, TimeRange range);
  Pass(const Pass&) = delete;
  Pass& operator=(const Pass&) = delete;

  // Call these two functions before the first next_group().
  void add(Track& track);
  void bind(Expr& expr) { selection_.bind(expr, slots_); }
  const Slots& slots() const { return slots_; }

  // Moves to the first or the next group. label() is then null at the end.
  Result<void> next_group();
  const std::string* label() const { return label_; }
  // Feeds the group to the tracks in parts, and passes each part on to `take` afterwards.
  Result<void> read_group(const SubqueryScan::Take& take);

 private:
  struct KnownSeries {
    SeriesTags tags;
    std::vector<Datum> values;
  };

  Result<void> start();
  Result<bool> read_more();  // returns false if the group is complete
  Result<void> read_subqueries(const SubqueryScan::Take& take);
  std::unique_ptr<Reducer> make_reducer(const Track& track) const;
  bool allows_any_order() const;
  bool can_end_early() const;
  Result<void> add_totals(Track& track) const;
  void add_latest();
  Result<void> select_readings(const series::Batch& batch);
  Result<void> add_readings(Track& track, std::span<const InputRow> readings);
  Result<const Datum*> tags_of(std::uint32_t series);
  bool takes_states() const;
  Result<void> add_expired(std::span<const series::Rollup> rollups);
  Result<std::vector<InputRow>> with_points(std::span<const ExpiredHour> hours, StandIn wanted);
  Result<void> add_hours(Track& track, std::span<const ExpiredHour> hours);
  Result<void> add_hour(Track& track, const ExpiredHour& hour);
  void add_areas(Track& track, std::span<const ExpiredHour> hours);
  // `time` chooses the bucket.
  Reducer& reducer_for(Track& track, const Sample& sample, std::int64_t time) const;
  void enter_bucket(Track& track, const Sample& sample, std::int64_t time) const;
  void finish_bucket(Track& track, const Sample* next) const;
  void finish_track(Track& track) const;

  Selection& selection_;
  const Mode mode_;
  const TimeRange range_;
  Slots slots_;
  std::optional<Expr> condition_;
  std::vector<Track*> tracks_;

  std::optional<query::AggregateScan> scan_;  // in the mode `totals`
  const query::GroupBuckets* totals_ = nullptr;
  std::optional<series::SeriesCursor> cursor_;  // in the others
  std::optional<SubqueryScan> subqueries_;      // in place of both
  const std::string* label_ = nullptr;

  std::unordered_map<std::uint32_t, KnownSeries> series_;  // by id
  std::vector<InputRow> readings_;
  std::vector<Datum> fields_, beside_;
  std::deque<std::vector<Datum>> points_;  // the fields of the rows that stand for expired hours
};

}  // namespace dunlin::influxql
