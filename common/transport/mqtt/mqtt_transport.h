#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <thread>
#include <vector>

#include "common/base/time.h"
#include "common/transport/mqtt/broker_url.h"
#include "dunlin/transport.h"

namespace dunlin {

class MqttSession;

// MQTT 5 or 3.1.1 with Eclipse Paho, plain or over TLS. Every connection starts a clean session.
//
// One thread of our own connects, waits and reconnects; it calls on_connected and on_disconnected.
// Paho's receive thread, which serves all clients of the process, calls on_message in the order of
// arrival. Retained messages may arrive before on_connected. Event functions post a task and
// return. They must not call stop(), and on_message must not call publish().
//
// on_disconnected follows every lost connection and every failed attempt (wrong password, refused
// subscription, untrusted certificate), but not stop().
//
// Use one client per process: with Paho, each additional client needs about 2 s to connect.
class MqttTransport final : public Transport {
 public:
  static Result<std::unique_ptr<Transport>> make(TransportOptions options);

  ~MqttTransport() override;  // stops gracefully
  MqttTransport(const MqttTransport&) = delete;
  MqttTransport& operator=(const MqttTransport&) = delete;

  Result<void> start(TransportEvents& events, std::vector<Subscription> subscriptions,
                     Will will) override;
  void listen(std::vector<Subscription> subscriptions) override;
  // Bytes are in flight until they are written to the socket (QoS 0) or acknowledged (QoS 1).
  // Returns `backpressure` above in_flight_bytes_max, or earlier when the socket's buffer is nearly
  // full. Returns `too_large` for a message that exceeds in_flight_bytes_max by itself.
  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions options) override;
  std::size_t unsent_bytes() override;
  // Takes 0.1 to 0.2 s, until Paho's threads end; up to 3 s when the broker does not answer.
  void stop(bool graceful) override;

 private:
  MqttTransport(TransportOptions options, std::vector<BrokerUrl> urls);

  void bound(std::vector<Subscription>& subscriptions) const;
  void run();
  Error hold_one_connection(const BrokerUrl& url, Duration& held);
  bool stopping();

  const TransportOptions options_;
  const std::vector<BrokerUrl> urls_;
  TransportEvents* events_ = nullptr;
  Will will_;

  std::mutex mutex_;  // guards the two members below
  std::condition_variable wake_;
  bool stopping_ = false;
  bool graceful_ = true;

  // Other threads take a shared lock to use session_. Changing the members below needs an exclusive
  // lock.
  std::shared_mutex session_mutex_;
  std::vector<Subscription> subscriptions_;
  MqttSession* session_ = nullptr;    // the current session, even while connecting; run() owns it
  MqttSession* connected_ = nullptr;  // the current session once it is connected, else null
  std::thread thread_;
};

}  // namespace dunlin
