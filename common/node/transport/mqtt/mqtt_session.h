#pragma once

#include <mqtt/async_client.h>

#include <atomic>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/node/transport/mqtt/broker_url.h"
#include "common/node/transport/mqtt/link_meter.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/node/transport/mqtt/session_events.h"
#include "dunlin/transport.h"

namespace dunlin {

// One connection to a broker, from CONNECT to its end; never reused. A fresh Paho client connects
// in 11 ms, but reconnecting an old one takes 1.1 s. A new object also keeps no state of a lost
// connection.
//
// Call connect(), wait_until_lost(), close() and the destructor from one thread. Any thread may
// call cancel() while the object lives, and publish(), unsent_bytes() and keep_open() after
// connect(). Only one thread at a time may call listen(). Paho's callbacks run under Paho's own
// lock, so we never call Paho while holding a lock that they take.
class MqttSession final : private mqtt::callback {
 public:
  // `options`, `events` and `meter` must outlive the session. The session passes only
  // messages to `events`, on Paho's thread.
  MqttSession(const TransportOptions& options, int protocol, const BrokerUrl& url,
              TransportEvents& events, LinkMeter& meter);
  // Ends the connection, with a DISCONNECT unless abandon() or close() was called.
  ~MqttSession() override;
  // Lets only one connection to a broker begin at a time. A session finds its socket by looking for
  // the one that appeared during its CONNECT. It keeps its turn until it has that socket, and with
  // TLS until the broker's certificate has passed.
  static std::mutex& connecting();
  MqttSession(const MqttSession&) = delete;
  MqttSession& operator=(const MqttSession&) = delete;

  // Returns after the broker acknowledged every subscription. Gives up after 12 s without progress,
  // or later on a slow link. Errors: `untrusted` when the broker refuses us; `io` when there was no
  // connection and Paho does not tell why. If the broker demands a shorter time than `keep_alive`,
  // lowers it and fails, because Paho can use that time only for a new connection.
  Result<void> connect(const std::vector<Transport::Subscription>& subscriptions, const Will& will,
                       std::chrono::seconds& keep_alive);
  // Returns nothing if the session has not seen its socket.
  std::optional<TcpState> tcp() const { return tcp_state(socket_.get()); }
  // Replaces the subscriptions, adding new ones before removing old ones. Call it after connect().
  // Does not wait for the broker's acknowledgement.
  void listen(const std::vector<Transport::Subscription>& subscriptions);
  // Blocks until the connection is lost or unusable and returns the reason; `closed` after
  // cancel().
  Error wait_until_lost();
  // Makes connect() and wait_until_lost() return soon.
  void cancel();
  // Breaks the TCP connection, so that the broker publishes our Last Will message. A DISCONNECT
  // with reason 0x04 would do the same, but Paho C++ 1.2.0 fails to send it. Does nothing without
  // /proc.
  void abandon();
  // Like abandon(), but first lets the broker take all published messages. Blocks until then, until
  // the broker has been silent for too long, or until `interrupted` returns true.
  void close(const std::function<bool()>& interrupted);
  // Switches TCP keep-alives on or off.
  void keep_open(bool on) { set_keep_alive(socket_.get(), on); }

  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions options);
  // Returns the bytes that Paho has not written to the socket, plus those that the kernel has not
  // sent.
  std::size_t unsent_bytes() const;

 private:
  // Counts the answers to one kind of request, and keeps the first refusal.
  class Answers final : public mqtt::iaction_listener {
   public:
    explicit Answers(MqttSession& session) : session_(session) {}
    void on_success(const mqtt::token& token) override;
    void on_failure(const mqtt::token& token) override;

   private:
    MqttSession& session_;
  };
  // Counts the messages that Paho is still sending. When a message is done, Paho passes back only
  // one number, the token's context. That number encodes the message's size and whether it needed
  // an acknowledgement: 2 * size + (1 or 0).
  class InFlight final : public mqtt::iaction_listener {
   public:
    void on_success(const mqtt::token& token) override;
    void on_failure(const mqtt::token& token) override;
    void take_off(std::size_t weight);

    std::atomic<std::size_t> bytes{0};
    std::atomic<std::size_t> unacknowledged{0};
    std::atomic<bool> acknowledged{false};  // set by each acknowledgement
  };

  void connection_lost(const std::string& cause) override;
  void message_arrived(mqtt::const_message_ptr message) override;

  Result<void> open(const Will& will, std::chrono::seconds& keep_alive);
  // Returns the port to which the socket connects.
  std::uint16_t peer_port() const { return proxy_ ? *proxy_->at.port : url_.port; }
  void find_socket(const std::vector<std::uint16_t>& known_ports);
  void estimate(std::size_t message_bytes);
  Result<void> take_backlog();
  Result<void> unsubscribe(const std::string& filter);  // waits for the answer
  Result<void> subscribe(const std::vector<Transport::Subscription>& subscriptions);
  std::size_t filters_max() const;  // maximum number of topic filters in one SUBSCRIBE
  void send_subscribes(const std::vector<Transport::Subscription>& subscriptions);
  mqtt::connect_options connect_options(const Will& will, std::chrono::seconds keep_alive) const;
  bool fits_socket(std::size_t in_flight, std::size_t size) const;
  void expect(mqtt::token::Type request, std::size_t answers);
  bool settles_within(std::chrono::milliseconds time);
  bool wait_with_patience(const std::function<bool()>& done_soon);
  Result<void> outcome(bool in_time, const char* what);
  Error refused(const mqtt::token& token, const std::string& filter) const;
  void answered(const mqtt::token& token, std::optional<Error> refusal);

  const TransportOptions& options_;
  const int protocol_;  // 5 or 4; replaces that of `options_`
  const BrokerUrl url_;
  TransportEvents& events_;
  LinkMeter& meter_;
  SessionEvents* const session_events_;  // `events_`, or null if it is of another class
  std::atomic<bool> in_backlog_;         // the messages that arrive may have waited at the broker
  std::atomic<bool> backlog_moved_{false};  // set by each of them that needs an acknowledgement
  std::optional<Proxy> proxy_;
  FileDescriptor socket_;             // a duplicate of Paho's socket; none without /proc
  std::atomic<bool> metered_{false};  // the kernel counts the bytes of `socket_`
  std::atomic<bool> idle_{false};     // a NAT may have forgotten the connection

  std::mutex mutex_;  // guards the seven members below
  std::condition_variable changed_;
  mqtt::token::Type awaited_ = mqtt::token::CONNECT;
  std::size_t answers_missing_ = 0;
  std::optional<Error> refusal_;
  std::optional<Error> lost_;
  bool cancelled_ = false;
  bool woken_ = false;  // we have sent something while `idle_`

  Answers answers_{*this};
  InFlight in_flight_;
  std::size_t receive_maximum_ = 65'535;  // unacknowledged messages that the broker accepts
  bool connected_ = false;
  std::vector<Transport::Subscription> subscribed_;  // the current subscriptions, sorted
  // MQTT 5 topic aliases: the first topics published get a number that later messages send instead.
  std::mutex publishing_;  // ensures that no message uses an alias before the broker knows it
  std::map<std::string, std::uint16_t> aliases_;
  std::size_t aliases_max_ = 0;
  // Declared last, because its destructor still calls the listeners above.
  std::unique_ptr<mqtt::async_client> client_;
};

}  // namespace dunlin
