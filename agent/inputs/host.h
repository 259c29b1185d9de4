#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "host": measures the machine itself. Unavailable metrics are stored as missing values.
// docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_host_input(config::Table& table);

}  // namespace dunlin::agent
