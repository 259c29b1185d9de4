#pragma once

#include "tests/simulation/checkers.h"
#include "tests/simulation/cluster.h"

namespace dunlin::simulation {

// Returns random sizes, flush policies and limits derived from `seed`.
ClusterOptions random_options(std::uint64_t seed);
// Makes the bus lose, repeat, delay and reorder messages.
void add_bus_faults(ClusterOptions& options);
// Makes the disks fail sometimes.
void add_disk_faults(ClusterOptions& options);

// Runs until the fleet converges or the time allowed for recovery expires. Then checks the result.
Problems settle(Cluster& cluster, Expectations expected);

}  // namespace dunlin::simulation
