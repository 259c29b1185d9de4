#pragma once

#include "tests/bench/replicate.h"

namespace dunlin::bench {

// Measures how long a new setting takes from the operator's write to the device, and how much
// memory an idle agent needs for its desired state.
Result<Figures> run_manage();

}  // namespace dunlin::bench
