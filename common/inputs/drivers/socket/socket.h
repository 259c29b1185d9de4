#pragma once

#include "common/inputs/intake.h"

namespace dunlin::inputs {

// type = "socket": reads a Unix socket, or a UDP port if the key `listen` is set.
// docs/reference/configuration.md describes the keys.
Result<std::unique_ptr<Input>> make_socket_input(config::Table& table, const std::string& format);

// Reads a Unix stream socket, from many clients at once. An unused old socket is replaced; any
// other file in its place is an error (`exists`).
Result<std::unique_ptr<Input>> make_unix_socket_input(config::Table& table, InputFormat format);

// Reads UDP datagrams. A line cannot continue in the next datagram. Malformed lines are reported as
// "<sender> datagram <n>:<line>", where n counts from the start of the input. Datagrams that the
// kernel dropped are counted and reported with the next one that arrives.
Result<std::unique_ptr<Input>> make_udp_input(config::Table& table, InputFormat format);

}  // namespace dunlin::inputs
