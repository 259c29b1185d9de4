#pragma once

#include "common/query/influxql/transforms.h"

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

  std::size_t bytes() const;
};

// What the passes of one SELECT over one measurement have in common.
struct Selection {
  const Statement& statement;
  const Plan& plan;
  const Measurement& measurement;
  Session& session;
  std::deque<Track> tracks = {};  // one for each call of the plan
  SampleStore store = {};

  // Returns the tags of GROUP BY that a label stands for.
  Tags tags_of(std::string_view label) const;
  // Returns `too_large` if the tracks hold too much, and `timeout`.
  Result<void> check_limits() const;
};

// One scan of a measurement, which feeds some tracks group by group. It is the translation of a
// statement into a query::SeriesRequest.
class Pass {
 public:
  // What the scan delivers: totals from hourly summaries where it can, the newest values from the
  // index of series, or all readings in one of two orders.
  enum class Mode { totals, latest, oldest_first, newest_first };
  static Mode mode_for(const Selection& selection, const Track& track);

  // A reading that fulfils the condition. It is valid until the next call of read_more().
  struct Reading {
    std::int64_t time;
    const Datum *fields, *tags;  // by slot
    std::uint32_t series;
  };

  Pass(Selection& selection, Mode mode, TimeRange range);
  Pass(const Pass&) = delete;
  Pass& operator=(const Pass&) = delete;

  // Call these two functions before the first next_group().
  void add(Track& track);
  void bind(Expr& expr) { selection_.measurement.bind(expr, slots_); }
  const Slots& slots() const { return slots_; }

  // Moves to the first or the next group. label() is then null at the end.
  Result<void> next_group();
  const std::string* label() const { return label_; }
  // Feeds the next part of the group to the tracks. Returns false if the group is complete.
  Result<bool> read_more();
  const std::vector<Reading>& readings() const { return readings_; }  // of that part

 private:
  struct KnownSeries {
    SeriesTags tags;
    std::vector<Datum> values;
  };

  void start();
  std::unique_ptr<Reducer> make_reducer(const Track& track) const;
  bool allows_any_order() const;
  bool can_end_early() const;
  void add_totals(Track& track) const;
  void add_latest();
  Result<void> select_readings(const query::Batch& batch);
  Result<void> add_readings(Track& track);
  void add_rollups(Track& track, std::span<const query::Rollup> rollups);
  bool is_whole(const query::Rollup& rollup) const;
  void add_rollup(Track& track, const query::Rollup& rollup);
  Reducer& reducer_for(Track& track, const Sample& sample) const;
  void enter_bucket(Track& track, const Sample& sample) const;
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
  std::optional<query::SeriesCursor> cursor_;  // in the others
  const std::string* label_ = nullptr;

  std::unordered_map<std::uint32_t, KnownSeries> series_;  // by id
  std::vector<Reading> readings_;
  std::vector<Datum> fields_, beside_;
};

}  // namespace dunlin::influxql
