#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "serial": reads lines from a serial line, such as GPS receivers, meters and boards that
// print their values. The first line after opening may be incomplete and is skipped.
// docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_serial_input(config::Table& table);

}  // namespace dunlin::agent
