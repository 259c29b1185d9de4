#pragma once

#include <memory>
#include <string>
#include <vector>

#include "dunlin/result.h"
#include "tests/support/mosquitto.h"

namespace dunlin::test {

// A broker with several nodes: real processes on loopback that forward messages to each other. The
// destructor stops each one by its pid.
class BrokerNodes {
 public:
  virtual ~BrokerNodes() = default;

  virtual std::vector<std::string> urls() const = 0;  // one URL for each node
  virtual void kill(std::size_t node) = 0;            // sends SIGKILL, to simulate a crash
  // Restarts a killed node. Returns once the other nodes are connected to it again.
  virtual Result<void> restart(std::size_t node) = 0;
  virtual std::string log(std::size_t node) const = 0;
};

// Starts mosquittos. Node 0 is the hub, and the others have bridges to it for a fleet's topics.
// Returns `not_found` when mosquitto is not installed.
Result<std::unique_ptr<BrokerNodes>> bridge_mosquittos(std::size_t nodes,
                                                       const std::string& fleet = "default");
// Starts a NATS cluster with JetStream. Each node has its own address: 127.0.0.1 and so on.
// Supports MQTT 3.1.1 only. Returns `not_found` when nats-server is not installed.
Result<std::unique_ptr<BrokerNodes>> cluster_nats(std::size_t nodes);

}  // namespace dunlin::test
