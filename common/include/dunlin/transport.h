#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/bytes.h"
#include "dunlin/result.h"

namespace dunlin {

// A lossy publish/subscribe bus: the part of MQTT that replication needs. The bus may lose, repeat
// and reorder messages. It buffers nothing while the link is down, because unsent data can be read
// from the log again.

struct PublishOptions {
  int qos = 0;
  bool retain = false;
  std::chrono::seconds expiry{0};  // MQTT 5 message expiry; 0 = never; ignored by MQTT 3.1.1
};

// Callbacks that run on the transport's thread. They should only copy their arguments into a queue
// and return.
class TransportEvents {
 public:
  virtual ~TransportEvents() = default;
  // Called once the transport is connected and the broker has accepted every subscription.
  virtual void on_connected() = 0;
  virtual void on_disconnected(const Error& reason) = 0;
  virtual void on_message(std::string_view topic, ByteView payload, bool retained) = 0;

  struct Packet {
    std::uint16_t id = 0;   // chosen by the broker; 0 for QoS 0
    bool repeated = false;  // the broker has sent this packet before, perhaps in vain
  };
  // MQTT calls this in place of on_message(), and acknowledges the packet afterwards.
  virtual void on_packet(std::string_view topic, ByteView payload, bool retained, Packet) {
    on_message(topic, payload, retained);
  }
};

struct TransportOptions {
  // The scheme selects the adapter: mqtt, mqtts, ws or wss. Use at most one WebSocket in a process,
  // because Paho has one buffer for all of them.
  std::string url{};
  // Failover brokers. To connect, the transport tries all URLs in turn, and begins with the one
  // that has worked last.
  std::vector<std::string> more_urls{};
  std::string client_id{};
  std::string username{};  // user name for the broker; "" = none
  std::string password{};
  std::string password_file{};  // a file whose first line is the password; read at each connect
  std::string ca_file{};        // PEM file of trusted CAs for TLS; "" = the system's certificates
  std::string cert_file{};      // client certificate for TLS; requires key_file
  std::string key_file{};
  bool plain = false;  // allows unencrypted mqtt to another machine
  int protocol = 5;    // MQTT version: 5, or 4 for 3.1.1
  int qos_max = 1;     // highest QoS to use; set 0 if QoS 1 is slow on this broker
  std::chrono::seconds keep_alive{20};
  std::size_t in_flight_bytes_max = 1 << 20;  // publish() returns `backpressure` above this limit
  std::uint64_t seed = 0;                     // seeds the random delay before reconnecting
  // How long the broker keeps the subscriptions and QoS 1 messages of `client_id` while the client
  // is away; 0 = not at all. With MQTT 3.1.1, the broker chooses the time.
  std::chrono::seconds session_expiry{0};
  // These functions switch a modem, and run on the transport's thread. `power_on` runs before the
  // first attempt to connect, at the start and after each `power_off`; its error counts as a failed
  // attempt. `power_off` runs once the mode is `closed` and the connection has ended.
  std::function<Result<void>()> power_on{};
  std::function<void()> power_off{};
};

struct Will {
  std::string topic;
  Bytes payload;
  PublishOptions options{.qos = 1, .retain = true};
};

class Transport {
 public:
  virtual ~Transport() = default;

  struct Subscription {
    std::string filter;
    int qos = 0;
    auto operator<=>(const Subscription&) const = default;
  };
  // Connects in the background, and reconnects until stop(). Subscribes to the filters at every
  // connect, before on_connected(). After a failure it waits a random time of at most 20 s, or at
  // most 5 min if the broker refused us. `events` must outlive the transport.
  virtual Result<void> start(TransportEvents& events, std::vector<Subscription> subscriptions,
                             Will will) = 0;

  // Replaces the subscriptions, now and at every later connect. Subscribes to new filters first,
  // which delivers their retained messages, and then unsubscribes from old ones. A message may
  // arrive twice meanwhile. Never blocks. If the broker refuses a filter, the connection ends.
  virtual void listen(std::vector<Subscription> subscriptions) = 0;

  // Sends one message; never blocks. After `not_connected` or `backpressure` nothing was sent.
  virtual Result<void> publish(const std::string& topic, ByteView payload,
                               PublishOptions options) = 0;

  // Returns roughly how many published bytes are still in local send queues, or 0 if unknown.
  virtual std::size_t unsent_bytes() = 0;

  // Returns the bytes that have crossed the link in both directions since start(), as an operator
  // bills them: with TLS, TCP and IP, and with failed attempts. Returns 0 if unknown. Never blocks.
  virtual std::uint64_t link_bytes() { return 0; }

  enum class Mode {
    // Sends what is queued, and ends the connection so that the broker publishes the last will.
    // Makes
    // no attempt to connect. If there was a connection, on_disconnected() follows with `closed`.
    closed,
    open,       // connects at once and stays connected; this is the mode at the start
    kept_open,  // like `open`, and TCP keep-alives stop a NAT from forgetting the idle connection
  };
  // Never blocks. You may call it before start(), and from on_disconnected().
  virtual void set_mode(Mode) {}

  // Replaces `url` and `more_urls` for later attempts. The present connection stays. Never blocks.
  virtual void set_urls(const std::vector<std::string>&) {}
  // Ends the connection without the last will, and connects again. Never blocks.
  virtual void reconnect() {}

  // Disconnects; `graceful` suppresses the MQTT last-will message. Idempotent. Delivers no event
  // after it returns.
  virtual void stop(bool graceful) = 0;
};

// Creates a Transport. Register one such factory for each URL scheme.
using TransportFactory = std::function<Result<std::unique_ptr<Transport>>(TransportOptions)>;
void register_transport(std::string scheme, TransportFactory factory);
Result<std::unique_ptr<Transport>> make_transport(TransportOptions options);

}  // namespace dunlin
