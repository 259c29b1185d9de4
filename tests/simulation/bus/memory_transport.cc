#include "tests/simulation/bus/memory_transport.h"

#include <utility>

#include "common/node/transport/topic_filter.h"

namespace dunlin::simulation {

MemoryTransport::MemoryTransport(std::shared_ptr<MemoryBus> bus, TransportOptions options)
    : bus_(std::move(bus)), options_(std::move(options)) {}

MemoryTransport::~MemoryTransport() {
  MemoryTransport::stop(true);
}

Result<void> MemoryTransport::start(TransportEvents& events,
                                    std::vector<Subscription> subscriptions, Will will) {
  if (events_) return {Errc::exists, "memory transport: already started"};
  for (const Subscription& subscription : subscriptions) {
    if (!is_valid_filter(subscription.filter)) {
      return {Errc::invalid_argument, "topic filter '" + subscription.filter + "'"};
    }
  }
  DUNLIN_TRY(bus_->attach(options_.client_id, events, std::move(subscriptions), std::move(will)));
  events_ = &events;
  return {};
}

void MemoryTransport::listen(std::vector<Subscription> subscriptions) {
  if (events_) bus_->listen(options_.client_id, *events_, std::move(subscriptions));
}

Result<void> MemoryTransport::publish(const std::string& topic, ByteView payload,
                                      PublishOptions options) {
  if (!events_) return {Errc::not_connected, "memory transport: not started"};
  return bus_->publish(options_, events_, topic, payload, options);
}

void MemoryTransport::stop(bool graceful) {
  if (TransportEvents* events = std::exchange(events_, nullptr)) {
    bus_->detach(options_.client_id, *events, graceful);
  }
}

}  // namespace dunlin::simulation
