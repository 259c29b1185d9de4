#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dunlin/result.h"
#include "tests/bench/figures.h"

namespace dunlin::bench {

enum class BrokerKind {
  mosquitto,  // one broker, over plain TCP or TLS
  bridge,     // a hub and two more mosquittos with bridges to it
  nats,       // a cluster of three nodes, with MQTT 3.1.1
};

struct FleetOptions {
  BrokerKind broker = BrokerKind::mosquitto;
  std::size_t agents = 40;  // each agent makes ten readings a second and flushes after each
  // The number of gateways. The one in the middle of the list serves all cells (groups of agents).
  // Each other gateway serves one cell.
  std::size_t gateways = 3;
  std::size_t cells = 2;
  std::uint64_t seconds = 10;  // length of each phase: before, during and after a failure
  bool kill_broker = false;
  bool tls = false;  // use TLS and certificates; only for `mosquitto`
};

// Measures failover in a local fleet under load. Injects these failures in order:
// - kills the gateway that forwards readings between cells (groups of agents)
// - kills one broker node, if `kill_broker` is set
// - suspends the forwarding gateway
//
// Returns the number of lost or duplicated readings, the recovery times, and the latency before and
// after each failure.
Result<std::vector<Figure>> run_fleet(const FleetOptions& options);

}  // namespace dunlin::bench
