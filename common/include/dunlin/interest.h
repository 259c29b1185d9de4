#pragma once

#include <cstdint>

namespace dunlin {

// Which other nodes' logs an agent replicates: none (`own`), those of its group of agents (`cell`),
// or all (`fleet`). With `fleet`, the agent also subscribes to the topics that link the gateways.
enum class InterestScope : std::uint8_t { own, cell, fleet };

}  // namespace dunlin
