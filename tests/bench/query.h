#pragma once

#include <set>

#include "dunlin/result.h"
#include "tests/bench/replicate.h"

namespace dunlin::bench {

struct QueryOptions {
  // The number of readings to query. They are a second apart and have three values each.
  std::uint64_t readings = 2'000'000;
  std::set<std::string> against;  // systems to compare with: "sqlite"
};

// Measures queries: the best time of five runs for each. Dunlin and SQLite answer inside this
// process, as in a running gateway. Also returns the bytes that each system needs for a reading.
// The readings have no tags; series.h measures many series, and compares with VictoriaMetrics.
Result<Figures> run_queries(const QueryOptions& options);

}  // namespace dunlin::bench
