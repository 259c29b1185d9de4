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

// Runs a random scenario. The seed determines the fleet, its policies and the fault schedule. Most
// runs are long and use fake stores and keys. The others are short, with real ones and many faults.
RunResult run_random(const RunOptions& options);

// A hand-written scenario, defined in scenarios/.
struct Scenario {
  std::string name;
  std::string about;
  RunResult (*run)(const RunOptions& options);
};
const std::vector<Scenario>& scenarios();  // returns all scenarios, sorted by name

// Registers a scenario. Use it in the scenario's file, at namespace scope.
struct Register {
  explicit Register(Scenario scenario);
};

}  // namespace dunlin::simulation
