#include "common/node/group/mesh.h"

#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <map>

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/admission.h"
#include "common/core/replication/envelope.h"
#include "common/node/topics.h"
#include "common/security/keys.h"

namespace dunlin::group {

namespace {

using replication::TopicClass;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr std::size_t kHandshakesMax = 64;  // of callers; see drop_a_stranger()
constexpr std::size_t kCallsMax = 8;        // of our own, at one time
// A peer with all its links still accepts one that has fewer than this many. Otherwise 33 peers
// could shut out all others.
constexpr std::size_t kLinksFew = 4;
constexpr Backoff kAnnounceAgain{milliseconds(250), seconds(5)};
constexpr Duration kTellAgain = std::chrono::minutes(10);
// Of two peers that hear of each other at once, the one with the greater id calls this much later.
constexpr Duration kSecondCaller = milliseconds(500);
constexpr Duration kRestAfterFlood = milliseconds(100);
constexpr Duration kClonedFor = std::chrono::minutes(2);
constexpr Duration kDrainMax = milliseconds(500);
constexpr std::size_t kOutboxBytesMax = 8 << 20;
// The node reads no further backlog while all links together have this much of it.
constexpr std::size_t kBacklogBytesMax = 1 << 20;

struct Listen {
  std::optional<Address> address;  // nothing: all addresses
  std::optional<std::uint16_t> port;
};

Result<Listen> parse_listen(const std::string& text) {
  const std::optional<HostPort> parsed = text.empty() ? HostPort() : HostPort::parse(text);
  const std::optional<Address> address = parsed ? Address::parse(parsed->host, 0) : std::nullopt;
  if (!parsed || (!parsed->host.empty() && !address))
    return {Errc::invalid_argument,
            "cannot listen on \"" + text + "\"; write IP:PORT, :PORT or IP"};
  return Listen{address, parsed->port};
}

Result<FileDescriptor> open_listener(const Listen& wanted) {
  const auto on_port = [&](std::uint16_t port) {
    if (wanted.address) return bound_socket(SOCK_STREAM, {wanted.address->ip, port});
    Result<FileDescriptor> both = bound_socket(SOCK_STREAM, {{}, port});
    const bool lacks_ipv6 = !both.ok() && both.error().code != Errc::exists;
    return lacks_ipv6 ? bound_socket(SOCK_STREAM, *Address::parse("0.0.0.0", port))
                      : std::move(both);
  };
  Result<FileDescriptor> socket = on_port(wanted.port.value_or(kPort));
  const bool taken = !socket.ok() && socket.error().code == Errc::exists;
  return taken && !wanted.port ? on_port(0) : std::move(socket);
}

Link::Encoded encode_message(Frame::Kind kind, TopicClass topic, ByteView payload) {
  Frame frame{kind, {static_cast<std::uint8_t>(topic)}};
  frame.body.insert(frame.body.end(), payload.begin(), payload.end());
  return std::make_shared<const Bytes>(encode_frame(frame));
}

int milliseconds_until(Instant at, Instant now) {
  const Duration left =
      std::clamp<Duration>(std::min(at, now + seconds(60)) - now, {}, seconds(60));
  return static_cast<int>(std::chrono::ceil<milliseconds>(left).count());
}

}  // namespace

Result<void> Mesh::check(const GroupOptions& options) {
  DUNLIN_TRY(Key::parse(options.key));
  DUNLIN_TRY(parse_listen(options.listen));
  DUNLIN_TRY(AddressBook::make(options.peers));
  return {};
}

Result<std::unique_ptr<Mesh>> Mesh::make(const GroupOptions& options, std::string fleet,
                                         const NodeId& self) {
  DUNLIN_ASSIGN(const Key key, Key::parse(options.key));
  DUNLIN_ASSIGN(AddressBook book, AddressBook::make(options.peers));
  DUNLIN_ASSIGN(const Listen wanted, parse_listen(options.listen));
  DUNLIN_ASSIGN(FileDescriptor listener, open_listener(wanted));
  std::unique_ptr<Mesh> mesh(
      new Mesh(key, std::move(book), std::move(listener), std::move(fleet), self));
  if (mesh->wake_.get() < 0) return os_error("eventfd");
  return mesh;
}

Mesh::Mesh(const Key& key, AddressBook book, FileDescriptor listener, std::string fleet,
           const NodeId& self)
    : key_(key),
      listener_(std::move(listener)),
      wake_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      local_(Address::of_socket(listener_.get())),
      fleet_(std::move(fleet)),
      self_(self),
      instance_(security::random_u64()),
      book_(std::move(book)),
      discovery_(key_, local_),
      state_{.port = local_.port} {}

Mesh::~Mesh() {
  stop(false);
}

// ---- other threads ----

Result<void> Mesh::start(TransportEvents& events, std::vector<Subscription>, Will will) {
  events_ = &events;
  will_ = std::move(will.payload);
  telemetry::info("group_listening", {{"address", local_.to_string()}});
  thread_ = std::thread([this] { run(); });
  return {};
}

Result<void> Mesh::publish(const std::string& topic, ByteView payload, PublishOptions options) {
  const std::optional<node::ParsedTopic> parsed = node::parse_topic(fleet_, topic);
  if (!parsed || parsed->node != self_ || parsed->cell != kBackboneName)
    return {Errc::not_connected, "a group carries only replication"};
  if (payload.size() >= kFrameBytesMax) return {Errc::too_large, "a frame takes at most 1 MiB"};
  const bool bulk = replication::peek_lane(payload) == replication::Lane::bulk;
  Outgoing message{
      parsed->topic == TopicClass::inbox ? std::optional(parsed->reader) : std::nullopt,
      encode_message(Frame::Kind::message, parsed->topic, payload),
      bulk ? Link::Queue::bulk : Link::Queue::live,
      options.retain ? encode_message(Frame::Kind::retained, parsed->topic, payload) : nullptr};
  const std::lock_guard lock(mutex_);
  if (stopping_) return {Errc::not_connected, "the peer has stopped"};
  if (outbox_bytes_ > kOutboxBytesMax) return {Errc::backpressure, "too many messages wait"};
  if (outbox_.empty()) ::eventfd_write(wake_.get(), 1);
  outbox_bytes_ += message.frame->size();
  outbox_.push_back(std::move(message));
  return {};
}

// Each link lets live messages overtake by itself, so one slow peer must not hold up the others.
std::size_t Mesh::unsent_bytes() {
  const std::lock_guard lock(mutex_);
  return std::max(outbox_bytes_ + backlog_bytes_, kBacklogBytesMax) - kBacklogBytesMax;
}

void Mesh::stop(bool) {
  const std::lock_guard one_at_a_time(stop_mutex_);
  stopping_ = true;
  ::eventfd_write(wake_.get(), 1);
  if (thread_.joinable()) thread_.join();
}

State Mesh::state() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

// ---- the loop ----

void Mesh::run() {
  events_->on_connected();
  while (!stopping_) {
    const Instant now = steady_now();
    distribute();
    book_.update(now);
    tell_of_peers(now);
    flush_and_close(now);
    call_peers(now);
    note_state(now);
    wait_and_receive();
  }
  drain();
}

void Mesh::wait_and_receive() {
  Instant now = steady_now();
  Instant until = std::min(announce_at_, tell_at_);
  const auto all_linked = [](const NodeId&) { return true; };
  until = std::min(until, may_call()
                              ? book_.next_deadline(now, is_linked())
                              : std::max(book_.next_deadline(now, all_linked), now + seconds(1)));
  for (const Instant rest : {accept_from_, hear_from_}) {
    if (rest > now) until = std::min(until, rest);
  }
  std::vector<pollfd> polled{{wake_.get(), POLLIN, 0},
                             {now >= accept_from_ ? listener_.get() : -1, POLLIN, 0},
                             {now >= hear_from_ ? discovery_.fd() : -1, POLLIN, 0}};
  for (const Connection& each : connections_) {
    const SecureSocket& socket = each.link.socket();
    const auto events = static_cast<short>(socket.waits_to_write() ? POLLIN | POLLOUT : POLLIN);
    polled.push_back({socket.fd(), events, 0});
    until = std::min(until, each.link.next_deadline());
  }
  if (::poll(polled.data(), polled.size(), milliseconds_until(until, now)) <= 0) return;

  now = steady_now();
  eventfd_t ignored = 0;
  if (polled[0].revents != 0) ::eventfd_read(wake_.get(), &ignored);
  auto ready = polled.begin() + 3;
  for (Connection& each : connections_) {
    if ((ready++)->revents == 0 || each.end) continue;
    if (const Result<void> received = receive(now, each); !received.ok())
      each.end = received.error();
  }
  if (polled[1].revents != 0) accept_calls(now);
  if (polled[2].revents != 0) hear_announcements(now);
}

void Mesh::distribute() {
  std::unique_lock lock(mutex_);
  const std::vector<Outgoing> messages = std::exchange(outbox_, {});
  backlog_bytes_ += std::exchange(outbox_bytes_, 0);  // until note_state() counts again
  lock.unlock();
  for (const Outgoing& message : messages) {
    if (message.retained) retained_ = message.retained;
    for (Connection& each : connections_) {
      if (each.accepted && message.reader.value_or(each.peer->node) == each.peer->node)
        each.link.send(message.frame, message.queue);
    }
  }
}

void Mesh::flush_and_close(Instant now) {
  connections_.remove_if([&](Connection& each) {
    if (!each.end) {
      const Result<void> flushed = each.link.flush(now);
      if (flushed.ok()) return false;
      each.end = flushed.error();
    }
    closed_sent_ += each.link.socket().sent();
    closed_received_ += each.link.socket().received();
    if (each.called) {
      const bool refused = each.peer && !each.will && each.end->code == Errc::not_connected;
      book_.ended(now, each.remote,
                  refused ? "it has 32 links, or one with a copy of this peer" : each.end->context);
    }
    if (each.will) {
      telemetry::debug("link_ended",
                       {{"node", each.peer->node.to_string()}, {"reason", each.end->context}});
      events_->on_message(
          node::topic_name(fleet_, kBackboneName, TopicClass::gate, each.peer->node), *each.will,
          false);
    }
    return true;
  });
}

// Closing a socket with unread bytes resets it, and the peer may then lose our last frames. So we
// end only our direction, and read until the peer has closed its own.
void Mesh::drain() {
  distribute();
  connections_.remove_if([](const Connection& each) { return !each.will || each.end; });
  for (const Instant end = steady_now() + kDrainMax; !connections_.empty() && steady_now() < end;) {
    std::vector<pollfd> polled;
    connections_.remove_if([&](Connection& each) {
      const Instant now = steady_now();
      if (!each.link.receive(now).ok() || !each.link.flush(now).ok()) return true;
      const bool done = each.link.is_idle();
      if (done) ::shutdown(each.link.socket().fd(), SHUT_WR);
      polled.push_back(
          {each.link.socket().fd(), static_cast<short>(done ? POLLIN : POLLIN | POLLOUT), 0});
      return false;
    });
    if (!polled.empty())
      ::poll(polled.data(), polled.size(), milliseconds_until(end, steady_now()));
  }
  connections_.clear();
}

void Mesh::note_state(Instant now) {
  State state{local_.port,         count_links(), book_.unreachable(is_linked()),
              now < cloned_until_, closed_sent_,  closed_received_};
  std::size_t backlog = 0;
  for (const Connection& each : connections_) {
    state.bytes_sent += each.link.socket().sent();
    state.bytes_received += each.link.socket().received();
    backlog += each.link.queued_bytes(Link::Queue::bulk);
  }
  const std::lock_guard lock(mutex_);
  state_ = std::move(state);
  backlog_bytes_ = backlog;
}

// ---- finding peers ----

void Mesh::accept_calls(Instant now) {
  while (calls_.take(now)) {
    sockaddr_storage from{};
    socklen_t size = sizeof from;
    FileDescriptor socket(::accept4(listener_.get(), reinterpret_cast<sockaddr*>(&from), &size,
                                    SOCK_NONBLOCK | SOCK_CLOEXEC));
    if (socket.get() < 0 && errno == EAGAIN) return;
    if (socket.get() < 0) break;  // the process may have run out of descriptors
    const auto is_caller = [](const Connection& each) { return !each.called && !each.will; };
    if (static_cast<std::size_t>(std::ranges::count_if(connections_, is_caller)) >=
        kHandshakesMax) {
      if (!drop_a_stranger()) continue;
    }
    Connection& added = connections_.emplace_back(std::move(socket), SecureSocket::Side::acceptor,
                                                  key_, now, Address::of(from));
    if (const Result<void> begun = receive(now, added); !begun.ok()) added.end = begun.error();
  }
  accept_from_ = now + kRestAfterFlood;
}

// Ends the oldest call from the address that has the most. A flood from one address then cannot
// push out a distant peer, whose answer takes a while.
bool Mesh::drop_a_stranger() {
  const auto is_stranger = [](const Connection& each) {
    return !each.called && each.link.socket().is_stranger();
  };
  std::map<decltype(Address::ip), int> calls;
  for (const Connection& each : connections_) calls[each.remote.ip] += is_stranger(each) ? 1 : 0;
  const auto oldest = std::ranges::max_element(connections_, {}, [&](const Connection& each) {
    return is_stranger(each) ? calls[each.remote.ip] : 0;
  });
  if (!is_stranger(*oldest)) return false;
  connections_.erase(oldest);
  return true;
}

void Mesh::hear_announcements(Instant now) {
  while (announcements_.take(now)) {
    const std::optional<Discovery::Heard> heard = discovery_.receive();
    if (!heard) return;
    const std::optional<Greeting>& peer = heard->greeting;
    if (peer && peer->instance != instance_) book_.heard(now, {peer->node, heard->address}, now);
  }
  hear_from_ = now + kRestAfterFlood;
}

void Mesh::call_peers(Instant now) {
  while (may_call()) {
    const std::optional<Address> address = book_.take_due(now, is_linked());
    if (!address) return;
    Result<FileDescriptor> socket = connecting_socket(*address);
    if (socket.ok()) {
      connections_.emplace_back(*std::move(socket), SecureSocket::Side::caller, key_, now,
                                *address);
    } else {
      book_.ended(now, *address, socket.error().context);
    }
  }
}

void Mesh::tell_of_peers(Instant now) {
  if (now >= announce_at_) {
    discovery_.announce(greeting());
    announce_pause_ = kAnnounceAgain.after(announce_pause_);
    announce_at_ = now + announce_pause_;
  }
  if (now < tell_at_) return;
  tell_at_ = now + kTellAgain;
  for (Connection& each : connections_) {
    if (each.will) send_contacts(each, nullptr);
  }
}

// Tells a neighbour where our other neighbours accept links, or only where one of them does.
void Mesh::send_contacts(Connection& to, const Connection* only) {
  std::vector<Contact> contacts;
  for (const Connection& each : connections_) {
    if (!each.will || each.end || &each == &to || (only != nullptr && &each != only)) continue;
    Address address = each.called ? each.remote : each.peer->listens;
    if (address.is_any()) address.ip = each.remote.ip;
    // A remote neighbour reaches a peer on this machine at the address by which it reaches us.
    if (address.is_loopback() && !to.remote.is_loopback())
      address.ip = Address::of_socket(to.link.socket().fd()).ip;
    contacts.push_back({each.peer->node, address});
  }
  if (!contacts.empty()) to.link.send({Frame::Kind::contacts, encode_contacts(contacts)});
}

// ---- frames ----

Result<void> Mesh::receive(Instant now, Connection& from) {
  DUNLIN_ASSIGN(const std::vector<Frame> frames, from.link.receive(now));
  if (!from.link.socket().is_stranger() && !std::exchange(from.greeted, true))
    from.link.send({Frame::Kind::greeting, encode_greeting(greeting())});
  for (const Frame& frame : frames) DUNLIN_TRY(on_frame(now, from, frame));
  return {};
}

Result<void> Mesh::on_frame(Instant now, Connection& from, const Frame& frame) {
  if (!from.peer && frame.kind == Frame::Kind::greeting) return on_greeting(now, from, frame.body);
  if (from.peer && !from.will && frame.kind == Frame::Kind::will) {
    if (!from.accepted) DUNLIN_TRY(accept(from));
    from.will = frame.body;
    if (from.called) book_.linked(from.remote);
    send_contacts(from, nullptr);
    for (Connection& each : connections_) {
      if (each.will) send_contacts(each, &from);
    }
    return {};
  }
  if (!from.will) return {Errc::malformed, "it sends frames before the link is accepted"};
  if (frame.kind == Frame::Kind::message || frame.kind == Frame::Kind::retained)
    return deliver(from, frame.body, frame.kind == Frame::Kind::retained);
  if (frame.kind != Frame::Kind::contacts) return {};
  DUNLIN_ASSIGN(const std::vector<Contact> contacts, decode_contacts(frame.body));
  for (const Contact& contact : contacts) {
    if (contact.node != self_)
      book_.heard(now, contact, contact.node < self_ ? now + kSecondCaller : now);
  }
  return {};
}

// Two peers may call each other at once. So the one with the smaller id accepts first, and the
// other one follows its choice.
Result<void> Mesh::on_greeting(Instant now, Connection& from, ByteView body) {
  DUNLIN_ASSIGN(from.peer, decode_greeting(body));
  if (from.peer->node == self_) {
    // All peers may have the same list of addresses, which then includes their own.
    const bool clone = from.peer->instance != instance_;
    if (clone) cloned_until_ = now + kClonedFor;
    if (from.called) book_.answered(from.remote, clone ? self_ : NodeId{});
    (void)from.link.flush(now);  // the other side needs our greeting to notice the same
    return {Errc::exists, "it is a copy of this peer"};
  }
  if (from.called) book_.answered(from.remote, from.peer->node);
  return self_ < from.peer->node ? accept(from) : Result<void>();
}

Result<void> Mesh::accept(Connection& newcomer) {
  if (Connection* const former = neighbour(newcomer.peer->node)) {
    // If that machine has restarted, it answers with a reset, and its next call succeeds.
    former->link.send({Frame::Kind::ping});
    (void)newcomer.link.flush(steady_now());
    return {Errc::exists, "it has a link with this peer already"};
  }
  if (count_links() >= kLinksMax) {
    if (newcomer.peer->links >= kLinksFew) return {Errc::too_large, "this peer has 32 links"};
    // Close the link of the neighbour that had the most links, because it needs ours least.
    const auto spare = std::ranges::max_element(connections_, {}, [](const Connection& each) {
      return each.accepted && !each.end ? each.peer->links : -1;
    });
    spare->end = Error{Errc::too_large, "this peer has made room for another"};
  }
  newcomer.accepted = true;
  newcomer.link.send({Frame::Kind::will, will_});
  if (retained_) newcomer.link.send(retained_);
  return {};
}

// The link names the sender, as the access list of a broker would.
Result<void> Mesh::deliver(const Connection& from, ByteView message, bool retained) {
  if (message.empty()) return {Errc::malformed, "it sends a message without a topic"};
  if (message[0] > static_cast<std::uint8_t>(TopicClass::inbox)) return {};  // of a later version
  const auto topic = static_cast<TopicClass>(message[0]);
  events_->on_message(node::topic_name(fleet_, kBackboneName, topic, from.peer->node, self_),
                      message.subspan(1), retained);
  return {};
}

// ---- the neighbours ----

Mesh::Connection* Mesh::neighbour(const NodeId& node) {
  // A link that has ended counts until its will is delivered, or that would follow the next Hello.
  const auto found = std::ranges::find_if(connections_, [&](const Connection& each) {
    return each.accepted && each.peer->node == node;
  });
  return found == connections_.end() ? nullptr : &*found;
}

std::size_t Mesh::count_links() const {
  return static_cast<std::size_t>(std::ranges::count_if(
      connections_, [](const Connection& each) { return each.accepted && !each.end; }));
}

bool Mesh::may_call() const {
  const auto calls = static_cast<std::size_t>(std::ranges::count_if(
      connections_, [](const Connection& each) { return each.called && !each.accepted; }));
  return calls < kCallsMax && count_links() + calls < kLinksMax;
}

// The empty id stands for this very program, which needs no call either.
AddressBook::IsLinked Mesh::is_linked() {
  return [this](const NodeId& node) { return node == NodeId{} || neighbour(node) != nullptr; };
}

Greeting Mesh::greeting() const {
  return {self_, instance_, local_, static_cast<std::uint8_t>(count_links())};
}

}  // namespace dunlin::group
