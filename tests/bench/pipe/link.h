#pragma once

#include <mqtt/async_client.h>

#include <cstdint>
#include <memory>
#include <string>

#include "dunlin/result.h"

namespace dunlin::bench {

// Receives the events of a link, on Paho's thread. Return quickly and do the work elsewhere.
class LinkEvents {
 public:
  virtual ~LinkEvents() = default;
  virtual void on_message(mqtt::const_message_ptr message) = 0;
  virtual void on_published() = 0;  // the broker has acknowledged one message of QoS 1
  virtual void on_lost() = 0;
};

// One connection of the benchmark's baseline (the "pipe") to a broker on 127.0.0.1. Make a new link
// after every loss, because Paho connects much faster than it reconnects.
//
// It uses MQTT 3.1.1, because mosquitto limits an MQTT 5 client to 20 messages in flight. The
// socket has no Nagle delay, and its send buffer is larger than any window. Otherwise Paho sleeps
// up to a second when the buffer is full.
class Link final : private mqtt::callback, private mqtt::iaction_listener {
 public:
  struct Options {
    std::uint16_t port = 1883;
    std::string client_id;
    std::string subscription;  // topic to subscribe to, with QoS 1
    int window = 100;          // messages in flight
  };

  // `events` must outlive the link.
  Link(const Options& options, LinkEvents& events);
  // Sends pending messages and disconnects.
  ~Link() override;

  // Connects and subscribes. Returns after CONNACK and SUBACK.
  Result<void> connect();
  // Returns the time of the CONNACK (CLOCK_MONOTONIC).
  std::int64_t connected_us() const { return connected_us_; }

  // Passes the message to Paho without waiting.
  Result<void> publish(const std::string& topic, const std::string& payload, int qos);

 private:
  void message_arrived(mqtt::const_message_ptr message) override { events_.on_message(message); }
  void connection_lost(const std::string&) override { events_.on_lost(); }
  void on_success(const mqtt::token&) override { events_.on_published(); }
  void on_failure(const mqtt::token&) override { events_.on_lost(); }

  const Options options_;
  LinkEvents& events_;
  std::int64_t connected_us_ = 0;
  // Declared last, because its destructor still calls the listeners.
  std::unique_ptr<mqtt::async_client> client_;
};

}  // namespace dunlin::bench
