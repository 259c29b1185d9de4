#pragma once

#include <memory>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "line_protocol" with `listen`: reads InfluxDB line protocol in UDP datagrams.
//
// A line cannot continue in the next datagram. Malformed lines are reported as "<sender> datagram
// <n>:<line>", where n counts from the start of the input. Datagrams that the kernel dropped are
// counted and reported with the next one that arrives. docs/guides/inputs.md describes the keys.
Result<std::unique_ptr<Input>> make_line_udp_input(config::Table& table);

}  // namespace dunlin::agent
