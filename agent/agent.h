#pragma once

#include "common/daemon/program.h"

namespace dunlin::agent {

// Returns the definition of the program dunlin-agent. The agent appends readings from the
// configured inputs to this device's log, and replicates the log.
daemon::Program program();

}  // namespace dunlin::agent
