#pragma once

#include <functional>
#include <string>
#include <vector>

#include "tests/simulation/scenario.h"

namespace dunlin::simulation {

struct RunOptions {
  std::uint64_t seed = 1;
  std::function<void(const std::string& line)> trace = {};
};

struct RunResult {
  std::string about;  // the parameters that the seed chose
  Problems problems;
  double node_hours = 0;
  std::uint64_t transcript = 0;
};

// Builds the result of a run from the cluster and the problems found.
RunResult finish(Cluster& cluster, Problems problems, std::string about = {});

// The seed chooses the fleet, its policies, and the faults with their times. Most runs are long and
// light. Some are short and rough, with real stores and keys.
RunResult run_random(const RunOptions& options);

// A written scenario. Each one has its own file in scenarios/.
struct Scenario {
  std::string name;
  std::string about;
  RunResult (*run)(const RunOptions& options);
};
const std::vector<Scenario>& scenarios();  // by name

// Registers a scenario. Use it in the scenario's file, at namespace scope.
struct Register {
  explicit Register(Scenario scenario);
};

}  // namespace dunlin::simulation
