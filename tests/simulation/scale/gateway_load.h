#pragma once

#include <cstddef>

namespace dunlin::simulation {

// Measures a gateway's replica that knows many logs, two of each node. Most of them are idle. Uses
// light keys, so that signatures do not hide the other costs.
struct GatewayCost {
  double start_seconds = 0;  // time to start the replica with all logs
  // Heap memory per log, measured with the maximum number of online peers.
  double bytes_per_idle_log = 0;
  double status_seconds = 0;       // time to describe all nodes
  double status_part_seconds = 0;  // the longest part, which blocks the loop
  double first_status_part_seconds = 0;
  // Time to take segments of ten readings from fifty nodes, and store them.
  double cpu_us_per_reading = 0;
};
GatewayCost gateway_cost(std::size_t logs);

// Opens and loads a real store with this many logs, and starts a replica from it.
struct StartCost {
  double load_seconds = 0;
  double start_seconds = 0;
};
StartCost start_cost(std::size_t logs);

}  // namespace dunlin::simulation
