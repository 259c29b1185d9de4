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
  std::size_t agents = 40;  // each makes ten readings a second and flushes every one
  // The number of gateways. The one in the middle of the list serves all cells (groups of agents).
  // Each other gateway serves one cell.
  std::size_t gateways = 3;
  std::size_t cells = 2;
  std::uint64_t seconds = 10;  // length of each phase: before, during and after a loss
  bool kill_broker = false;
  bool tls = false;  // a fleet with an authority; only for `mosquitto`
};

// Runs real programs on this machine under load. Kills the gateway that forwards between cells,
// then a node of the broker if `kill_broker` is set, and at last makes the forwarder hang. Returns
// how many readings were lost or doubled, how long live readings were late at the other gateways,
// and the latency before and after each loss.
Result<std::vector<Figure>> run_fleet(const FleetOptions& options);

}  // namespace dunlin::bench
