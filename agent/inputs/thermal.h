#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "thermal": reads the kernel's temperature sensors. If the machine has none, the input
// reports that once and then rescans every minute. docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_thermal_input(config::Table& table);

}  // namespace dunlin::agent
