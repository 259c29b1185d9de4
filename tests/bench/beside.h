#pragma once

#include "dunlin/result.h"
#include "tests/bench/replicate.h"

namespace dunlin::bench {

// Measures how much queries slow replication down. Ten agents each replicate ten readings a second,
// first for `seconds` without queries, then for `seconds` while a client continuously queries two
// million older readings on the gateway. Returns the replication latency in both periods.
Result<Figures> run_beside_queries(std::uint64_t seconds);

}  // namespace dunlin::bench
