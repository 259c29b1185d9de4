#pragma once

#include <set>

#include "dunlin/result.h"
#include "tests/bench/replicate.h"

namespace dunlin::bench {

struct QueryOptions {
  std::uint64_t readings = 2'000'000;  // each has three values; one reading a second
  std::set<std::string> against;       // systems to compare with: "sqlite", "victoria-metrics"
};

// Measures queries: the best time of five runs for each. Dunlin and SQLite answer inside this
// process, as in a running gateway, and VictoriaMetrics over HTTP. Also returns the bytes that each
// system needs for a reading.
Result<Figures> run_queries(const QueryOptions& options);

}  // namespace dunlin::bench
