#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "line_protocol" with `socket`: reads InfluxDB line protocol on a Unix stream socket, from
// many clients at once. An unused old socket is replaced; any other file in its place is an error
// (`exists`). docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_line_socket_input(config::Table& table);

}  // namespace dunlin::agent
