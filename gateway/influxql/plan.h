#pragma once

#include "gateway/influxql/measurement.h"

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
  bool takes(Type type) const;             // returns whether the input may have this type
  Type reduced_type(Type of_input) const;  // before the steps
  Type result_type(Type of_input) const;
};

// A column or a tag that subqueries give to their outer statement.
struct SubqueryKey {
  std::string name = {};
  Type type = Type::null;
  bool is_tag = false;
};

// A SELECT whose wildcards are expanded and whose parts fit together.
struct Plan {
  Statement statement;  // without its subqueries; a subquery has the outer statement's order
  // A plan reads either measurements, sorted by name, or subqueries.
  std::vector<Measurement> measurements;
  std::vector<Plan> subqueries;
  std::vector<SubqueryKey> inputs;     // of all subqueries
  std::set<std::string> series_names;  // the measurements, also those of subqueries
  bool is_implicit = false;  // this subquery stands for the measurements beside other subqueries

  std::vector<std::string> names;  // of the columns; the first is the time
  std::vector<Expr> columns;       // without the time; each call is a `track`
  std::vector<Call> calls;         // the slots of the tracks
  bool reads_beside = false;       // columns show names beside a selector
  Where where;                     // this and `group_by` lack what the statement inherits (Scope)
  std::vector<std::string> group_by;  // sorted
  std::int64_t interval = 0;          // of GROUP BY time(), own or inherited; 0: none
  std::int64_t extra_buckets = 0;     // how far before the range subqueries may read
  query::SeriesRequest buckets;       // has only `bucket`, `offset` and `zone`

  // Returns whether rows have the times of the selected readings, and not those of buckets.
  bool keeps_times() const;
};

// Errors: `invalid_argument`, `unsupported`, and those of the scans that expand wildcards.
Result<Plan> make_plan(const Statement& statement, Session& session);

}  // namespace dunlin::influxql
