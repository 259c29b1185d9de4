#pragma once

#include <cstdint>

namespace dunlin {

// Which other nodes' logs an agent replicates: none, those of its cell (its group of agents), or
// all. With `fleet`, the agent also joins the backbone, the cell that connects the gateways.
enum class InterestScope : std::uint8_t { own, cell, fleet };

}  // namespace dunlin
