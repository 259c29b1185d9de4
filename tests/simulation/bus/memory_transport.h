#pragma once

#include <memory>

#include "dunlin/transport.h"
#include "tests/simulation/bus/memory_bus.h"

namespace dunlin::simulation {

// A client of a MemoryBus. Its events run on the thread that runs the bus. Uses only the options
// client_id and in_flight_bytes_max. Bytes are in flight until they reach the broker.
class MemoryTransport final : public Transport {
 public:
  MemoryTransport(std::shared_ptr<MemoryBus> bus, TransportOptions options);
  ~MemoryTransport() override;  // stops gracefully
  MemoryTransport(const MemoryTransport&) = delete;
  MemoryTransport& operator=(const MemoryTransport&) = delete;

  Result<void> start(TransportEvents& events, std::vector<Subscription> subscriptions,
                     Will will) override;
  void listen(std::vector<Subscription> subscriptions) override;
  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions options) override;
  std::size_t unsent_bytes() override { return 0; }  // this transport has no send queue
  void stop(bool graceful) override;

 private:
  std::shared_ptr<MemoryBus> bus_;
  TransportOptions options_;
  TransportEvents* events_ = nullptr;
};

}  // namespace dunlin::simulation
