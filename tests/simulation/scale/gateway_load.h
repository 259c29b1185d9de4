#pragma once

#include <cstddef>

namespace dunlin::simulation {

// Measures a gateway that tracks many mostly idle logs, two per node. Uses fake signatures, so that
// cryptography does not dominate the cost.
struct GatewayCost {
  double start_seconds = 0;  // time to start the replica with all logs
  // Heap memory per log, measured with the maximum number of online peers.
  double bytes_per_idle_log = 0;
  double status_seconds = 0;       // time to describe all nodes
  double status_part_seconds = 0;  // time for the slowest page of the report
  double first_status_part_seconds = 0;
  // CPU time to receive and store a reading, when fifty nodes send segments of ten readings.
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
