#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "modbus": reads registers of slaves over Modbus TCP, or Modbus RTU on a serial line.
//
// Adjacent registers share a request, and all registers form one reading. A refused register is
// logged and stored as a missing value; the others are still read. When a slave does not answer or
// closes the connection, the agent pauses its requests to that slave for up to a minute. When no
// slave answers, the agent reconnects with back-off. docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_modbus_input(config::Table& table);

}  // namespace dunlin::agent
