#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "exec": reads the output of a program. Stopping the input kills the program's whole
// process group. After three consecutive failures, the input restarts with back-off.
// docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_exec_input(config::Table& table);

}  // namespace dunlin::agent
