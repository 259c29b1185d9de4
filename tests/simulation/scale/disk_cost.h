#pragma once

#include "tests/simulation/store/sim_store.h"

namespace dunlin::simulation {

// Measures the disk space used by readings. Copies a store's segments into a real SQLite store,
// compacts it, and subtracts the size of an empty store.
double disk_bytes_per_reading(SimStore& from);

}  // namespace dunlin::simulation
