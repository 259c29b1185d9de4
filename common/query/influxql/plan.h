#pragma once

#include "common/query/influxql/measurement.h"

namespace dunlin::influxql {

// The functions that reduce the values of a bucket. From `first` on, they select readings.
enum class Reduce {
  none,
  count,
  mean,
  sum,
  spread,
  stddev,
  median,
  mode,
  integral,
  distinct,
  count_distinct,
  first,
  last,
  min,
  max,
  percentile,
  top,
  bottom
};

// A function of consecutive values.
struct Step {
  enum class Kind { derivative, difference, elapsed, moving_average, cumulative_sum };
  Kind kind = Kind::derivative;
  bool non_negative = false;
  std::int64_t amount = 0;  // the unit of time, or how many values to average
  bool operator==(const Step&) const = default;
};

// One chain of calls, such as derivative(mean(x)). It yields values over time for each group.
struct Call {
  Expr input;  // a name
  Reduce reduce = Reduce::none;
  double amount = 0;             // the percentile, the N of top(), or the unit of integral()
  std::vector<Expr> among = {};  // names; top() takes one value for each combination of them
  std::vector<Step> steps = {};  // the innermost first

  bool selects() const { return reduce >= Reduce::first && steps.empty(); }
  bool takes(Type type) const;  // returns whether the input may have this type
};

// A SELECT whose wildcards are expanded and whose parts fit together.
struct Plan {
  std::vector<std::string> names;  // of the columns; the first is the time
  std::vector<Expr> columns;       // without the time; each call is a `track`
  std::vector<Call> calls;         // the slots of the tracks
  bool reads_beside = false;       // columns show names beside a selector
  Where where;
  std::vector<std::string> group_by;  // sorted
  std::int64_t interval = 0;          // of GROUP BY time(); 0: none
  query::SeriesRequest buckets;       // has only `bucket`, `offset` and `zone`

  // Returns whether rows have the times of the selected readings, and not those of buckets.
  bool keeps_times() const;
};

// Errors: `invalid_argument`, `unsupported`, and those of the scans that expand wildcards.
Result<Plan> make_plan(const Statement& statement, std::span<const Measurement> measurements,
                       Session& session);

}  // namespace dunlin::influxql
