#pragma once

#include "tests/bench/replicate.h"

namespace dunlin::bench {

// Measures a write to an agreed table against a transaction that goes to etcd directly. Both run as
// commands, and both over a kept connection.
Result<Figures> run_agreed();

}  // namespace dunlin::bench
