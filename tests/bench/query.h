#pragma once

#include <set>

#include "dunlin/result.h"
#include "tests/bench/replicate.h"

namespace dunlin::bench {

struct QueryOptions {
  // The number of readings to query. They are a second apart and have three values each.
  std::uint64_t readings = 2'000'000;
  std::set<std::string> against;        // systems to compare with: "sqlite"
  std::int64_t meters = 0, days = 365;  // for run_meters()
};

// Measures the daily energy of meters that report every ten seconds, on a gateway. The time grows
// with meters times days, so it also gives the time for 100 meters and a year.
Result<Figures> run_meters(const QueryOptions& options);

// Measures queries: the best time of five runs for each. Dunlin and SQLite answer inside this
// process, as in a running gateway. Also returns the bytes that each system needs for a reading.
// The readings have no tags; series.h measures many series, and compares with VictoriaMetrics.
Result<Figures> run_queries(const QueryOptions& options);

}  // namespace dunlin::bench
