#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <string>
#include <vector>

namespace dunlin::simulation {

// Runs a scenario for the seeds 1 to `count`, and for seeds that once exposed a bug.
// DUNLIN_SEED=<n> runs only that seed, and DUNLIN_SEEDS=<count> sets the count. Stops at the first
// failure and prints how to reproduce it.
template <typename Scenario>
void for_seeds(std::uint64_t count, Scenario scenario, std::vector<std::uint64_t> known = {}) {
  if (const char* more = std::getenv("DUNLIN_SEEDS")) count = std::strtoull(more, nullptr, 10);
  std::vector<std::uint64_t> seeds;
  for (std::uint64_t seed = 1; seed <= count; ++seed) seeds.push_back(seed);
  seeds.insert(seeds.end(), known.begin(), known.end());
  if (const char* one = std::getenv("DUNLIN_SEED")) seeds = {std::strtoull(one, nullptr, 10)};
  for (const std::uint64_t seed : seeds) {
    scenario(seed);
    if (!testing::Test::HasFailure()) continue;
    const testing::TestInfo& info = *testing::UnitTest::GetInstance()->current_test_info();
    ADD_FAILURE() << "run again with: DUNLIN_SEED=" << seed
                  << " simulation_tests --gtest_filter=" << info.test_suite_name() << "."
                  << info.name();
    return;
  }
}

}  // namespace dunlin::simulation
