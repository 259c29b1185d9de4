#pragma once

#include <cstdint>

namespace dunlin {

// What a node does. A fleet has agents and gateways, whose numbers are those of the wire format.
// A group has peers, which all speak the protocol of gateways (group.h).
enum class Role : std::uint64_t { agent = 0, gateway = 1, peer = 2 };

}  // namespace dunlin
