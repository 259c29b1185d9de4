#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "dunlin/transport.h"

namespace dunlin::node {

// Lets the code that manages devices share a node's connection to the broker. Its messages bypass
// the replica. Thread-safe.
class ControlChannel {
 public:
  // `transport` is null on a node without a broker. `changed` renews the node's subscriptions.
  ControlChannel(Transport* transport, std::function<void()> changed)
      : transport_(transport), changed_(std::move(changed)) {}

  // Runs on the transport's thread, so it may only copy its arguments into a bounded queue.
  using OnMessage = std::function<void(std::string_view topic, ByteView payload)>;
  // Subscribes to an MQTT filter with QoS 1, now and after each connect. An empty callback ends the
  // subscription. The previous callback does not run after this call.
  void subscribe(const std::string& filter, OnMessage callback);
  // Sends a message and never blocks. After `not_connected` or `backpressure` nothing was sent.
  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions options);
  // See Transport::reconnect(). The node then finds out anew which peers are there.
  void reconnect() {
    if (transport_ != nullptr) transport_->reconnect();
  }

  // The node calls the functions below.
  //
  // A broker that refuses a subscription ends the connection. Readings must flow even if its access
  // list lacks these topics, so the next connection does without them. Later ones try them again.
  void on_disconnected(const Error& reason);
  void add_to(std::vector<Transport::Subscription>& subscriptions) const;
  void deliver(std::string_view topic, ByteView payload) const;

 private:
  Transport* const transport_;
  const std::function<void()> changed_;
  mutable std::mutex mutex_;
  std::map<std::string, OnMessage> callbacks_;
  bool suspended_ = false;
};

}  // namespace dunlin::node
