#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/cluster.h"
#include "tests/simulation/scale/arrivals.h"

namespace dunlin::simulation {

// Parameters of a simulated fleet in which each device has one four-channel sensor.
//
// The fleet first runs normally for `steady`. Then the gateways are disconnected for `outage` while
// the agents keep sampling. The final phase lasts until the gateways have caught up, and at least
// for `steady`.
struct FleetPlan {
  std::size_t agents = 1000;
  std::size_t gateways = 1;
  std::size_t cell_size = 200;
  std::size_t gateways_per_cell = 0;  // 0 means that every gateway serves all agents
  double loss = 0;  // probability that a link loses a message that is not retained
  Duration outage{0};
  Duration steady{std::chrono::hours(1)};
  Duration sample{std::chrono::minutes(1)};  // time between two readings
  Duration flush{std::chrono::minutes(10)};  // time between two flushes of an agent
  // How often the run records its statistics. With 0, it records them about 150 times in all, but
  // at most once a minute.
  Duration interval{0};
  std::uint64_t seed = 1;
};

struct FleetTraffic {  // traffic, counted as PUBLISH packets of MQTT 5
  double messages_up = 0, bytes_up = 0, messages_down = 0, bytes_down = 0;
};

// One interval of a run.
struct FleetPoint {
  double hour = 0;  // end of the interval
  // The fractions of all readings so far that have reached at least one gateway, and all gateways.
  double at_one = 0, at_all = 0;
  // Seconds from making an entry until a gateway has stored it, for this interval's entries.
  Spread lag;
  FleetTraffic agent, gateway;  // traffic of an average node in this interval
  double agent_bytes = 0, agent_bytes_max = 0,
         gateway_bytes_max = 0;  // memory of the replicas at the end of the interval
};

// The messages of one kind in a phase of the run.
struct FleetMessages {
  bool received = false;
  bool bulk = false;
  std::string message;
  double count = 0, payload_bytes = 0;  // messages and bytes per hour for an average node
};

struct FleetStretch {
  double from = 0, to = 0;      // start and end of the phase, in hours
  FleetTraffic agent, gateway;  // hourly traffic of an average node
  std::vector<FleetMessages> agent_messages, gateway_messages;
  Spread lag;  // latency of the entries created in this phase
};

struct FleetRun {
  FleetPlan plan;
  std::vector<std::string> problems;
  std::vector<FleetPoint> points;
  // Statistics for each phase: before the outage, during it, while the gateways catch up, and
  // afterwards. Without an outage, only `before` is filled.
  FleetStretch before, away, catching_up, after;
  double converged_after = 0;  // seconds from the end of the outage until convergence
  std::uint64_t readings = 0, segments = 0;
  Spread agent_memory_peak, gateway_memory_peak;  // memory of the replicas, in bytes
  double disk_bytes_per_reading = 0;              // measured for one device with a real store
  double gateway_cpu_us_per_reading = 0;          // the replica's CPU time, averaged over the run
  double gateway_signatures_per_reading = 0;
  double core_seconds = 0, rss_bytes = 0;  // resources that the simulation itself used
};
FleetRun run_fleet(const FleetPlan& plan);

}  // namespace dunlin::simulation
