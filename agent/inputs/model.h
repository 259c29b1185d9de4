#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "model": generates readings of the greenhouse model (greenhouse.h), for trials and
// benchmarks. After an error the series continues where it stopped. docs/guides/inputs.md describes
// the keys.
Result<std::unique_ptr<Input>> make_model_input(config::Table& table);

}  // namespace dunlin::agent
