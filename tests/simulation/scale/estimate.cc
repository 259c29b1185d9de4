#include "tests/simulation/scale/estimate.h"

#include <algorithm>

namespace dunlin::simulation {

namespace {

// Base resident memory of each program, excluding per-peer state.
constexpr double kAgentProcess = 12e6;
constexpr double kGatewayProcess = 20e6;
// The most memory that a gateway's queues take: received messages, pending disk writes, and
// segments that wait for their stream definitions.
constexpr double kGatewayQueues = (16 + 8 + 1) * 1024.0 * 1024.0;
constexpr double kHeaders = 104;  // bytes of TCP/IP headers for a packet and its ACK
constexpr double kHoursAYear = 24 * 365.25;
constexpr double kSegmentSeconds = 1.0 / 8100;  // time to decode and verify a segment

double wire_bytes(const FleetTraffic& traffic) {
  return traffic.bytes_up + traffic.bytes_down +
         kHeaders * (traffic.messages_up + traffic.messages_down);
}

}  // namespace

Estimate estimate(const FleetRun& run) {
  const FleetPlan& plan = run.plan;
  const auto hours_of = [](Duration length) {
    return std::chrono::duration<double, std::ratio<3600>>(length).count();
  };
  const double interval = 3600 * hours_of(plan.interval);
  const double readings_an_hour = 1 / hours_of(plan.sample);
  // Count all agents of the fleet, because every gateway stores the logs of all of them.
  const auto agents = static_cast<double>(plan.agents);

  Needs agent;
  agent.memory_bytes = kAgentProcess + run.agent_memory_peak.max;
  agent.disk_bytes_a_year = kHoursAYear * readings_an_hour * run.disk_bytes_per_reading;
  agent.outage_bytes = hours_of(plan.outage) * readings_an_hour * run.disk_bytes_per_reading;
  agent.link_bits = wire_bytes(run.before.agent) * 8 / 3600;
  agent.link_bytes_a_month = wire_bytes(run.before.agent) * kHoursAYear / 12;

  Needs gateway;
  gateway.memory_bytes = kGatewayProcess + kGatewayQueues + run.gateway_memory_peak.max;
  gateway.disk_bytes_a_year = agents * agent.disk_bytes_a_year;
  gateway.link_bits = wire_bytes(run.before.gateway) * 8 / 3600;
  gateway.link_bytes_a_month = wire_bytes(run.before.gateway) * kHoursAYear / 12;
  gateway.cores = agents / hours_of(plan.flush) / 3600 * kSegmentSeconds;
  for (const FleetPoint& point : run.points) {
    agent.link_bits_peak = std::max(agent.link_bits_peak, wire_bytes(point.agent) * 8 / interval);
    gateway.link_bits_peak =
        std::max(gateway.link_bits_peak, wire_bytes(point.gateway) * 8 / interval);
  }
  return {agent, gateway};
}

}  // namespace dunlin::simulation
