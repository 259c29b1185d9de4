#pragma once

#include "common/series/batch.h"
#include "gateway/influxql/reducers.h"

// What InfluxQL makes of the rollups that retention has left (docs/reference/influxql.md, "After
// retention"). Rollup::field is a slot of the pass.
namespace dunlin::influxql {

using Runs = std::vector<const series::Rollup*>;  // in the order of time

// The rollups of one series in one hour.
struct ExpiredHour {
  std::int64_t time;  // its start
  std::uint32_t series;
  Runs runs = {};
  Runs undecided = {};  // only some of their readings may fulfil the condition
  const Datum* tags = nullptr;
};
// Returns the hours of some sorted rollups, by time and series. They point into `rollups`.
std::vector<ExpiredHour> hours_of(std::span<const series::Rollup> rollups);

// Returns whether all values of an hour count at their own times. With `each_reading`, no state may
// repeat, because points_of() drops repeats.
bool has_only_states(const ExpiredHour& hour, bool each_reading);

// Leaves in ExpiredHour::runs the rollups all of whose readings fulfil a condition.
void select_runs(const Expr& condition, const series::ChosenFields& fields,
                 const std::function<bool()>& expired, ExpiredHour& hour);

// Says which value stands for the readings of an hour.
enum class StandIn { mean, first, last, sum, min, max };
// Returns a value for each of `width` slots. It is null if the hour has none, or if it is unknown.
std::vector<Datum> row_of(const Runs& runs, std::size_t width, StandIn wanted);
// Returns a row for the first value and for each change of a state, at its own time but not before
// `from`. The other fields have their row_of() at the start of the hour, or beside a state that has
// the hour's first reading.
std::map<std::int64_t, std::vector<Datum>> points_of(const ExpiredHour& hour, std::size_t width,
                                                     StandIn wanted, std::int64_t from);

// Returns a rollup with the mean of some numbers that overlap in time, or nothing if none do.
std::optional<series::Rollup> pooled(const Runs& runs);

}  // namespace dunlin::influxql
