#pragma once

#include <string>
#include <vector>

#include "tests/support/fleet.h"

namespace dunlin::bench {

// The arrival of an agent's reading at a gateway. The reading's timestamp says when it was
// appended, and the gateway's debug log says when it became durable.
struct Arrival {
  double appended = 0;  // seconds since 1970
  double durable = 0;
  // True if the reading comes from a cell (group of agents) that this gateway does not serve.
  bool beyond = false;
  std::size_t gateway;  // index in Fleet::gateways()
  double milliseconds() const { return (durable - appended) * 1e3; }
};

// Returns the arrivals of a stream's readings, in the order of their appends. Every agent with this
// stream must flush each reading alone.
Result<std::vector<Arrival>> arrivals(test::Fleet& fleet, const std::string& stream);

// The period to evaluate after a gateway or broker failed, in seconds since 1970.
struct Outage {
  double begun = 0;
  double ended = 0;  // end of the evaluation
};
struct Recovery {
  double live = 0;      // seconds from the failure until new readings arrive on time again
  double complete = 0;  // seconds from the failure until all earlier readings have arrived
};
// Returns how long replication took to recover from an outage. Groups the readings into windows of
// 250 ms. A window counts as normal if at most 5% of its readings took over `limit` milliseconds.
Recovery recovery(const std::vector<Arrival>& arrivals, Outage outage, double limit);

}  // namespace dunlin::bench
