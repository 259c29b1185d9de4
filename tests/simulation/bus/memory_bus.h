#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/random.h"
#include "common/base/time/time.h"
#include "dunlin/transport.h"
#include "tests/simulation/bus/filter_trie.h"

namespace dunlin::simulation {

// Faults of a link. A message crosses two links: up from the publisher to the broker, and down from
// the broker to each receiver. A `delay_max` above `delay_min` also reorders messages.
struct Faults {
  double loss = 0;          // probability in [0, 1]
  bool keeps_qos1 = false;  // if true, the link never loses QoS 1 messages
  double duplicate = 0;     // probability in [0, 1]; the copy has its own delay
  Duration delay_min{0};
  Duration delay_max{0};
};

// A broker in memory, for tests and simulations, with filters, retained messages, wills and broken
// links.
//
// publish() delivers nothing itself. Every event (a client connects, a message reaches the broker
// or a client) enters a queue with a due time, and run_one() executes the earliest one; equal times
// keep their order. Time is virtual and moves only with advance_to(). One seeded generator decides
// all faults, so the same seed and calls give the same deliveries. run_one() calls the clients'
// event functions, which may call publish() and stop().
//
// All members may be called from several threads, but only single-threaded use is reproducible.
class MemoryBus {
 public:
  explicit MemoryBus(std::uint64_t seed, Faults faults = {});

  Instant now() const;
  void advance_to(Instant now);  // never moves the clock back
  std::size_t pending() const;   // events in the queue
  std::optional<Instant> next_deadline() const;
  bool run_one();  // returns false if nothing is due
  // Executes all events that are due at or before `end` and then sets the time to `end`.
  void run_until(Instant end);

  // Sets the faults of every link, or of one client's link.
  void set_faults(Faults faults);
  void set_faults(const std::string& client_id, Faults faults);

  // Makes a client's link lose all messages silently, both ways, and prevents new connections. An
  // existing connection stays until break_link(). heal() lets a waiting client connect again.
  void partition(const std::string& client_id);
  void heal(const std::string& client_id);
  // Breaks a connection. Messages under way are lost and the broker publishes the will. The client
  // gets on_disconnected() and connects again within a second.
  void break_link(const std::string& client_id);
  // Kills a client's process: like break_link(), but the client gets no event and never returns.
  void kill(const std::string& client_id);
  // Kills the broker, which publishes no wills. Clients connect again after start_broker().
  void stop_broker();
  void start_broker();
  void forget_retained();
  // From now on, sends no retained messages to filters with a wildcard, like RabbitMQ.
  void hide_retained_from_wildcards();
  // A client without rights can connect, but the broker silently drops its messages both ways.
  void set_rights(const std::string& client_id, bool granted);

  // Makes the bus behave like group::Mesh. A client then hears only those with which it has a link.
  // A new link brings the other's retained messages, and its end brings the other's will. Call it
  // before any client starts.
  void become_mesh() { mesh_ = true; }
  // In a mesh: says whether two clients can have a link. All can at first.
  void set_reachable(const std::string& a, const std::string& b, bool reachable);

  struct Counters {
    std::uint64_t published = 0;  // messages that publish() accepted
    std::uint64_t delivered = 0;  // calls of on_message
    std::uint64_t lost = 0;       // messages lost to faults, partitions, broken links and expiry
    std::uint64_t duplicated = 0;
  };
  Counters counters() const;

 private:
  friend class MemoryTransport;

  struct Message {
    std::string topic;
    Bytes payload;
    PublishOptions options;
    std::optional<Instant> expires;
    std::string sender = {};
  };
  struct Client {
    std::string id;
    TransportEvents* events = nullptr;  // null after the client was stopped or killed
    std::vector<Transport::Subscription> subscriptions;
    Will will;
    std::optional<Faults> faults;
    std::size_t in_flight_bytes = 0;  // bytes on their way to the broker
    // Incremented when the client starts or its connection breaks. The bus ignores queued events
    // that carry an older number.
    std::uint64_t session = 0;
    bool connected = false;
    bool partitioned = false;
    bool has_rights = true;
  };
  enum class Kind { connect, up, down };
  struct Event {
    Instant due;
    std::uint64_t order;
    Kind kind;
    // The client whose link this event crosses. The bus never removes clients, so the pointer stays
    // valid.
    Client* client;
    std::uint64_t session;
    std::shared_ptr<const Message> message;
    bool retained;
    // The bytes to subtract from the sender's in-flight total when this message reaches the broker.
    std::size_t counted_bytes;
  };
  struct Later {
    bool operator()(const Event& a, const Event& b) const {
      return a.due != b.due ? a.due > b.due : a.order > b.order;
    }
  };

  Result<void> attach(const std::string& client_id, TransportEvents& events,
                      std::vector<Transport::Subscription> subscriptions, Will will);
  void listen(const std::string& client_id, TransportEvents& events,
              std::vector<Transport::Subscription> subscriptions);
  void detach(const std::string& client_id, TransportEvents& events, bool graceful);
  Result<void> publish(const TransportOptions& sender, const TransportEvents* events,
                       const std::string& topic, ByteView payload, PublishOptions options);

  Client& client(const std::string& client_id);  // creates the client if it is unknown
  void subscribe(Client& client, std::vector<Transport::Subscription> subscriptions);
  void push(Event event);
  void push_connect(Client& client);
  void send(Event event);
  Duration draw_delay(const Faults& faults);
  void happen(const Event& event);
  void connect(Client& client);
  void route(const std::shared_ptr<const Message>& message);
  void send_retained(Client& client, const std::vector<Transport::Subscription>& subscriptions);
  void end_session(Client& client, bool send_will);
  void tell_disconnected(Client& client, const char* why);
  void update_links();

  // Recursive, because callbacks run with it held and may call publish(). As a result, stop()
  // blocks until a running callback returns.
  mutable std::recursive_mutex mutex_;
  Random random_;
  Faults faults_;
  Instant now_{};
  std::uint64_t next_order_ = 0;
  bool broker_up_ = true;
  bool retains_for_wildcards_ = true;
  bool mesh_ = false;
  std::set<std::pair<std::string, std::string>> unreachable_, links_;  // in both directions
  std::map<std::string, Client, std::less<>> clients_;
  FilterTrie<Client> readers_;
  std::map<std::string, std::shared_ptr<const Message>, std::less<>> retained_;
  std::vector<Event> events_;  // a heap with the next event first
  Counters counters_;
};

}  // namespace dunlin::simulation
