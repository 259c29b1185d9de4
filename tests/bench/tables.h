#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "tests/bench/query.h"

namespace dunlin::bench {

struct TablesOptions {
  // Any of "writes", "reads", "cell", "backlog", "newcomer", "growth"; empty = all.
  std::set<std::string> parts;
  // The number of updates that the "growth" benchmark makes.
  std::uint64_t updates = 1'000'000;
  std::uint32_t sync_delay_us = 0;  // added to each fdatasync of Dunlin and of SQLite
};

// Measures the replicated tables. Ratios compare with a plain SQLite file in the same run.
Result<Figures> run_tables(const TablesOptions& options);

}  // namespace dunlin::bench
