#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <shared_mutex>
#include <string>
#include <thread>
#include <vector>

#include "common/base/time/time.h"
#include "common/node/transport/mqtt/broker_url.h"
#include "common/node/transport/mqtt/link_meter.h"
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
// on_disconnected follows every lost connection, and every attempt in which all URLs have failed
// (wrong password, refused subscription, untrusted certificate), but neither stop() nor an attempt
// that set_mode() has cancelled. The next attempt begins at least 250 ms later, unless the reason
// is kConnectionForgotten or the mode has been `closed` since.
//
// Use one client per process: with Paho, each additional client needs about 2 s to connect.
class MqttTransport final : public Transport {
 public:
  // A value of TransportOptions::protocol: MQTT 5, or 3.1.1 with a broker that refuses it.
  static constexpr int kAnyProtocol = 0;

  static Result<std::unique_ptr<Transport>> make(TransportOptions options);

  ~MqttTransport() override;  // stops gracefully
  MqttTransport(const MqttTransport&) = delete;
  MqttTransport& operator=(const MqttTransport&) = delete;

  Result<void> start(TransportEvents& events, std::vector<Subscription> subscriptions,
                     Will will) override;
  void listen(std::vector<Subscription> subscriptions) override;
  // Bytes are in flight until they are written to the socket (QoS 0) or acknowledged (QoS 1).
  // Returns `backpressure` above in_flight_bytes_max, or earlier when the socket's buffer is half
  // full. Returns `too_large` for a message that exceeds in_flight_bytes_max by itself.
  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions options) override;
  std::size_t unsent_bytes() override;
  std::uint64_t link_bytes() override { return meter_.total(); }
  void set_mode(Mode mode) override;
  void set_urls(const std::vector<std::string>& urls) override;  // ignores a list with a bad URL
  void reconnect() override;
  // Takes 0.1 to 0.2 s, until Paho's threads end; up to 3 s when the broker does not answer.
  void stop(bool graceful) override;

 private:
  // A broker, and what the transport has learned about it.
  struct Broker {
    BrokerUrl url;
    std::chrono::seconds keep_alive;
    // The last failure that explain_failure() has explained after a handshake.
    struct Explained {
      TcpState attempt;
      Instant at;
      Error cause;
    };
    std::optional<Explained> explained = {};
  };
  struct Ending {
    Error reason{Errc::closed, "stopped"};
    std::optional<Duration> held = {};  // how long the connection lasted; none for a failed attempt
    std::optional<TcpState> tcp = {};
  };

  MqttTransport(TransportOptions options, std::vector<Broker> brokers);

  static Result<std::vector<Broker>> brokers_at(const std::vector<std::string>& urls,
                                                const TransportOptions& options);
  void bound(std::vector<Subscription>& subscriptions) const;
  void run();
  bool await_open_mode();
  void take_new_brokers();
  Ending attempt_all();
  Ending attempt(Broker& broker);
  Ending attempt(Broker& broker, int protocol);
  Ending hold_one_connection(Broker& broker, int protocol);
  Error explain(Broker& broker, const std::optional<TcpState>& attempt);
  bool stopping();
  bool interrupted();

  const TransportOptions options_;
  TransportEvents* events_ = nullptr;
  Will will_;
  LinkMeter meter_;
  // Only the transport's thread uses these three members.
  std::vector<Broker> brokers_;  // the one that has worked last comes first
  std::size_t next_broker_ = 0;
  std::optional<bool> powered_;  // whether the modem is on; unknown at first and after a failure

  std::mutex mutex_;  // guards the members below
  std::condition_variable wake_;
  bool stopping_ = false;
  bool graceful_ = true;
  Mode mode_ = Mode::open;
  bool closing_ = false;             // the mode has been `closed` since the present attempt began
  bool reconnecting_ = false;        // reconnect() has cancelled the present connection
  std::vector<Broker> new_brokers_;  // from set_urls()

  // Other threads take a shared lock to use session_. Changing the members below needs an exclusive
  // lock. A thread that needs both locks takes this one first.
  std::shared_mutex session_mutex_;
  std::vector<Subscription> subscriptions_;
  MqttSession* session_ = nullptr;    // the current session, even while connecting; run() owns it
  MqttSession* connected_ = nullptr;  // the current session once it is connected, else null
  std::thread thread_;
};

}  // namespace dunlin
