#pragma once

#include "tests/simulation/scale/gossip.h"

namespace dunlin::simulation {

// These functions print benchmark results as JSON lines. They cover costs that must not grow with
// the fleet, the cost of many logs on a gateway, and the speed of gossip among agents.
void print_fleet_figures();
void print_gateway_figures();
void print_gossip_figures();
void print_gossip(const GossipRun& run);

}  // namespace dunlin::simulation
