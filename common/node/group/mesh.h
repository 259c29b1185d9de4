#pragma once

#include <atomic>
#include <list>
#include <mutex>
#include <thread>

#include "common/base/time/token_bucket.h"
#include "common/node/group/address_book.h"
#include "common/node/group/discovery.h"
#include "common/node/group/link.h"
#include "common/node/group/state.h"
#include "dunlin/group.h"
#include "dunlin/transport.h"

namespace dunlin::group {

// The transport of a group: direct links to up to 32 peers, in place of a broker
// (docs/internals/groups.md). It has one thread, and all its functions are thread-safe.
//
// It carries only the topics of replication in the backbone, and never forwards a message. A
// message for an inbox goes to that peer, and any other to all neighbours. A new link brings the
// peer's retained Hello, and the end of a link delivers its will. The transport counts as connected
// from the start, even without links.
class Mesh final : public Transport {
 public:
  static constexpr std::size_t kLinksMax = 32;

  // Begins to listen. `fleet` is the name in the node's topics. Errors: `invalid_argument` for the
  // options, `exists` if another program has the chosen port, and `io`.
  static Result<std::unique_ptr<Mesh>> make(const GroupOptions& options, std::string fleet,
                                            const NodeId& self);
  // Returns the errors that make() finds in the options, without using the network.
  static Result<void> check(const GroupOptions& options);
  ~Mesh() override;

  Result<void> start(TransportEvents& events, std::vector<Subscription>, Will will) override;
  void listen(std::vector<Subscription>) override {}  // every peer wants every message
  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions options) override;
  std::size_t unsent_bytes() override;
  // Sends what is queued, for at most half a second. Peers always get the will.
  void stop(bool graceful) override;

  State state() const;

 private:
  // A connection, from its first byte. It is a link to a neighbour once both have accepted it.
  struct Connection {
    Connection(FileDescriptor socket, SecureSocket::Side side, const Key& key, Instant now,
               const Address& address)
        : link(std::move(socket), side, key, now),
          remote(address),
          called(side == SecureSocket::Side::caller) {}

    Link link;
    const Address remote;
    const bool called;  // we have called `remote`
    std::optional<Greeting> peer = {};
    bool accepted = false;           // by us
    std::optional<Bytes> will = {};  // the peer has accepted, too
    std::optional<Error> end = {};
    bool greeted = false;
  };
  struct Outgoing {
    std::optional<NodeId> reader;  // nothing: all neighbours
    Link::Encoded frame;
    Link::Queue queue;
    Link::Encoded retained;  // the same message for later links; usually null
  };

  Mesh(const Key& key, AddressBook book, FileDescriptor listener, std::string fleet,
       const NodeId& self);
  void run();
  void wait_and_receive();
  void distribute();
  void flush_and_close(Instant now);
  void drain();

  void accept_calls(Instant now);
  bool drop_a_stranger();
  void hear_announcements(Instant now);
  void call_peers(Instant now);
  void tell_of_peers(Instant now);

  Result<void> receive(Instant now, Connection& from);
  Result<void> on_frame(Instant now, Connection& from, const Frame& frame);
  Result<void> on_greeting(Instant now, Connection& from, ByteView body);
  Result<void> accept(Connection& newcomer);
  Result<void> deliver(const Connection& from, ByteView message, bool retained);
  void send_contacts(Connection& to, const Connection* only);

  Connection* neighbour(const NodeId& node);
  std::size_t count_links() const;
  bool may_call() const;
  AddressBook::IsLinked is_linked();
  Greeting greeting() const;
  void note_state(Instant now);

  const Key key_;
  const FileDescriptor listener_, wake_;
  const Address local_;
  const std::string fleet_;
  const NodeId self_;
  const std::uint64_t instance_;

  // These members belong to the thread.
  TransportEvents* events_ = nullptr;
  AddressBook book_;
  Discovery discovery_;
  std::list<Connection> connections_;  // the oldest comes first
  Bytes will_;
  Link::Encoded retained_;
  Instant announce_at_{}, tell_at_{}, cloned_until_{};
  Duration announce_pause_{};
  // Bound the time that strangers can take. An empty bucket leaves its socket alone for a moment.
  TokenBucket calls_{1000, 200}, announcements_{1000, 200};
  Instant accept_from_{}, hear_from_{};
  std::uint64_t closed_sent_ = 0, closed_received_ = 0;  // the bytes of former connections

  mutable std::mutex mutex_;
  std::vector<Outgoing> outbox_;
  std::size_t outbox_bytes_ = 0, backlog_bytes_ = 0;
  State state_;
  std::atomic<bool> stopping_ = false;
  std::mutex stop_mutex_;
  std::thread thread_;
};

}  // namespace dunlin::group
