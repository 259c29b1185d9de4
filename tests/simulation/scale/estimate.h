#pragma once

#include "tests/simulation/scale/fleet.h"

namespace dunlin::simulation {

// Estimates a fleet's hardware requirements from a simulated run and from measurements of real
// programs (`dunlin-bench replicate` and `dunlin-bench security`).
struct Needs {
  double memory_bytes = 0;
  double disk_bytes_a_year = 0;
  double outage_bytes = 0;    // disk space for the readings taken during a gateway outage
  double link_bits = 0;       // bits per second in both directions, with TCP/IP headers
  double link_bits_peak = 0;  // bits per second in the busiest interval
  double link_bytes_a_month = 0;
  double cores = 0;  // CPU cores in use under steady load
};
struct Estimate {
  Needs agent, gateway;  // requirements of one machine of each kind
};
Estimate estimate(const FleetRun& run);

}  // namespace dunlin::simulation
