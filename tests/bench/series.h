#pragma once

#include <set>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::bench {

struct SeriesOptions {
  // The benchmark runs once for each pair of these. A truck has one series in each of two streams.
  std::vector<std::size_t> series{1000};
  std::vector<std::int64_t> hours{6};
  std::int64_t interval_seconds = 10;
  bool disorder = false;
  // "agent": all trucks behind one agent. "fleet": an agent for each truck.
  std::set<std::string> shapes{"agent", "fleet"};
  std::set<std::string> against{"sqlite", "victoria-metrics"};
};

// Measures how a real gateway stores tagged readings and answers questions about them, and prints
// each figure. Returns `corrupt` if an answer of Dunlin differs from the generator's.
Result<void> run_series(const SeriesOptions& options);

}  // namespace dunlin::bench
