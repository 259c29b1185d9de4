#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "tests/bench/query.h"

namespace dunlin::bench {

struct TablesOptions {
  // Any of "writes", "reads", "cell", "backlog", "growth"; empty = all.
  std::set<std::string> parts;
  std::uint64_t updates = 1'000'000;  // number of updates in the part "growth"
  std::uint32_t sync_delay_us = 0;    // added to each fdatasync of Dunlin and of SQLite
  std::uint32_t cut_seconds = 0;      // if above 0, run tests/bench/rivals/run instead
};

// Measures the replicated tables. Ratios compare with a plain SQLite file in the same run.
Result<Figures> run_tables(const TablesOptions& options);

}  // namespace dunlin::bench
