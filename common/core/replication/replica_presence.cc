// The part of Replica that announces this node (Hello messages) and tracks which peers are online.
#include <algorithm>

#include "common/core/replication/origin/origin.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/core/replication/replica.h"

namespace dunlin::replication {

namespace {

// Returns whether a microcontroller announces new entries in an epoch that another has replaced.
bool resumes_former_epoch(const LogTable& table, const Hello& hello) {
  const auto node = table.nodes.find(hello.node);
  if (node == table.nodes.end() || !node->second.present ||
      std::ranges::count(hello.capabilities, kMicro) == 0)
    return false;
  return std::ranges::any_of(hello.heads, [&](const Hello::Head& head) {
    const LogRecord* const log = table.find({hello.node, head.epoch, head.track});
    return head.epoch != node->second.present && log != nullptr && head.head > log->known_head();
  });
}

// Boards that sleep never repeat a nonce, so describe the return of an epoch as two runs that take
// turns. Returns true from the third return on; fewer may come from an old image of the flash.
bool count_return(CloneDetector& clones, std::uint64_t fresh_number) {
  clones.heard(Nonce{fresh_number}, 0);
  clones.heard(Nonce{~fresh_number}, 0);
  return clones.heard(Nonce{fresh_number}, 1);
}

}  // namespace

// ---- announcing this node ----

std::vector<std::string> Replica::capabilities() const {
  std::vector<std::string> capabilities{"columns", "zstd"};
  const Interest& interest = options_.interest;
  if (interest.keeps_cell()) capabilities.emplace_back(kKeepsCell);
  if (interest.scope == Interest::Scope::fleet) capabilities.emplace_back(kKeepsFleet);
  if (!interest.follows.empty()) capabilities.emplace_back(kFollows);
  if (context_.schedule.paced) capabilities.push_back(pacer_.capability());
  if (!options_.version.empty()) capabilities.push_back("dunlin/" + options_.version);
  capabilities.insert(capabilities.end(), options_.capabilities.begin(),
                      options_.capabilities.end());
  return capabilities;
}

void Replica::announce(const Moment& now, const std::string& prefix,
                       const std::string& capability) {
  const std::vector<std::string> before = options_.capabilities;
  std::erase_if(options_.capabilities, [&](const auto& each) { return each.starts_with(prefix); });
  if (!capability.empty()) options_.capabilities.push_back(capability);
  if (options_.capabilities == before || !context_.link_up) return;
  publish_hello(now);
  after_step(now);
}

// Builds and signs this node's announcement. With state `down`, it serves as the MQTT last will.
Result<Bytes> Replica::make_hello(const Moment& now, NodeState state) {
  Hello hello;
  hello.node = self();
  hello.public_key = context_.signer.public_key();
  hello.name = options_.origin.name;
  hello.role = options_.role;
  hello.state = state;
  if (state == NodeState::up) hello.heads = uplink_.own_heads();
  hello.capabilities = capabilities();
  hello.nonce = context_.nonce;
  hello.counter = ++context_.last_counter;
  hello.hlc = context_.clock.last();
  // Omit the time from an MQTT last will; it would be stale when the broker publishes it.
  if (now.synchronised() && state == NodeState::up)
    hello.utc = std::clamp<UtcMicros>(now.utc, 0, kLatestUtc);
  hello.certificate = options_.certificate;
  DUNLIN_ASSIGN(hello.signature, context_.signer.sign(hello_statement(hello)));
  const std::uint64_t counter = hello.counter;
  return encode_envelope({context_.nonce, counter, std::move(hello)});
}

void Replica::publish_hello(const Moment& now) {
  time_sync_.announced(now);
  send_hello(now, presence(), self(), kEveryCell);
  presence_tracker_.tell_all(now);  // a gateway that lacked our Hello has ignored our Rosters
}

void Replica::send_hello(const Moment& now, TopicClass topic, const NodeId& target,
                         CellIndex cell) {
  Result<Bytes> hello = make_hello(now, NodeState::up);
  if (!hello.ok())
    return context_.notice(Notice::Kind::storage_failed, self(), hello.error().message());
  Stats::Traffic& sent = context_.stats.traffic[{false, Lane::live, "hello"}];
  sent.messages += 1;
  sent.bytes += hello->size();
  context_.outputs.push_back(Send{topic, target, *std::move(hello), Lane::live, "hello", cell});
}

// Answers strangers too, because two nodes may each lack the other's certificate.
Result<void> Replica::on_hello_query(const Moment& now, const Received& received) {
  const NodeId& asker = received.topic_node;
  if (asker == self() || received.retained || context_.members.revoked(asker)) return {};
  if (presence() == TopicClass::hello) {
    time_sync_.announce_soon(now);
    return {};
  }
  // All agents read `gate`, and some pay for that. So only the asker gets the answer.
  PeerRecord* const peer = context_.peers.find(asker);
  if (peer == nullptr && !hellos_to_strangers_.take(now.mono))
    return {Errc::backpressure, "too many unknown nodes ask for the Hello"};
  if (peer != nullptr) {
    if (peer->hello_sent_at != Instant{} &&
        now.mono < peer->hello_sent_at + std::chrono::seconds(1))
      return {};
    peer->hello_sent_at = now.mono;
  }
  // Another gateway learns our cells from where our Hello arrives.
  const bool backbone =
      received.cell == context_.peers.backbone() || context_.peers.is_gateway(asker);
  send_hello(now, TopicClass::inbox, asker, backbone ? kEveryCell : received.cell);
  if (backbone) {
    presence_tracker_.tell_all(now);
  } else if (peer != nullptr) {
    answer_origin(asker);  // the asker has refused our earlier Vector
  }
  return {};
}

// Removes a node's retained announcement from the broker.
void Replica::clear_hello(const NodeId& node, TopicClass topic) {
  context_.outputs.push_back(Send{topic, node, {}, Lane::live, "hello"});
}

// ---- the connection ----

void Replica::on_link_up(const Moment& now) {
  context_.link_up = true;
  uplink_.on_link_up(now);
  pacer_.on_link_up(now);
  publish_hello(now);
  authority_relay_.on_link_up(now);
  // A gateway's retained Hello may arrive before the broker has confirmed all subscriptions.
  if (context_.peers.gateways().empty()) return;
  uplink_.push_newest(now);
  if (!context_.former_nodes.empty()) offer_former_logs(now);
}

// Marks all peers as offline. They answer the Hello of our next connection.
void Replica::on_link_down(const Moment& now) {
  pacer_.on_link_down(now, std::exchange(context_.link_up, false));
  forwarder_.on_link_down();
  anti_entropy_.on_link_down();
  subscriber_.on_link_down();
  for (const auto& [node, peer] : context_.peers.all()) {
    if (peer.up) fetcher_.on_peer_down(node);
    context_.peers.set_down(node);
  }
  responder_.on_link_down();
  authority_relay_.on_link_down();
  branch_repair_.on_link_down();
  time_sync_.on_link_down();
  hello_requests_.on_link_down();
}

// ---- announcements of peers ----

Result<void> Replica::on_hello(const Moment& now, const Received& received, const Hello& hello,
                               const LaterFields& later) {
  const TopicClass topic =
      presence_topic(hello.role == Role::gateway || says_mirror(hello.capabilities));
  const bool answer = received.topic == TopicClass::inbox && topic == TopicClass::gate &&
                      hello.state == NodeState::up;
  if ((received.topic != topic && !answer) || received.topic_node != hello.node ||
      node_id_of(hello.public_key) != hello.node) {
    return {Errc::bad_signature,
            "the Hello of " + hello.node.to_string() + " is on another node's topic"};
  }
  DUNLIN_TRY(
      context_.verifier.verify(hello.public_key, hello_statement(hello, later), hello.signature));
  if (hello.node == self()) {
    // The broker published our last will after we reconnected. Announce that we are still up.
    // A retained will is older than the Hello of this connection, so a paced agent spares the
    // bytes.
    if (hello.nonce == context_.nonce && hello.state == NodeState::down && context_.link_up &&
        !(received.retained && context_.schedule.paced)) {
      publish_hello(now);
      // The will has ended our subscription at the gateways.
      for (const NodeId& gateway : context_.peers.gateways()) {
        if (!context_.schedule.paced) subscriber_.on_gateway_up(now, gateway);
      }
    }
    // If our own announcement is on a topic that we no longer use, it is left over from an earlier
    // configuration. Remove it.
    if (topic != presence()) clear_hello(self(), topic);
    return {};
  }
  if (context_.members.revoked(hello.node) && received.retained && options_.role == Role::gateway)
    clear_hello(hello.node, topic);
  DUNLIN_ASSIGN(const bool new_certificate, context_.members.admit(hello));
  if (new_certificate && keeps_others())
    receiver_.keep({hello.node, hello.public_key, hello.name, hello.certificate});
  // A new member that connected before it had its rights has missed the retained revocations.
  if (new_certificate && hello_requests_.has_asked(hello.node)) authority_relay_.publish_soon(now);
  // A Hello does not sign its topic, so a gateway or the broker can copy it into another cell.
  if (!context_.members.may_be_in(hello.node, context_.peers.cell_name(received.cell))) {
    if (received.retained) return {};  // the node may have moved
    return {Errc::untrusted,
            "node " + hello.node.to_string() + " has no certificate for this cell"};
  }

  const PeerRecord* const known = context_.peers.find(hello.node);
  const bool same_instance = known != nullptr && known->nonce == hello.nonce;
  const bool down = hello.state == NodeState::down;
  // Ignore the MQTT last will of an earlier run of the peer.
  if (down && known != nullptr && !same_instance) return {};
  // The peer may have restarted or moved since the broker retained this Hello.
  if (received.retained && !down && known != nullptr && known->alive && !same_instance) return {};
  DUNLIN_ASSIGN(PeerRecord* const peer, context_.peers.add(hello.node, received.cell));
  if (down && known == nullptr) context_.peers.update(*peer, hello);
  if (down) {
    on_will(now, hello, *peer);
    return {};
  }
  const bool alternates = !received.retained && !same_instance &&
                          resumes_former_epoch(context_.table, hello) &&
                          count_return(peer->clones, ++context_.last_counter);
  if (peer->clones.heard(hello.nonce, hello.counter) || alternates) {
    peer->cloned_until = now.mono + std::chrono::hours(1);
    context_.stats.clones += 1;
    context_.notice(Notice::Kind::clone, hello.node,
                    "two machines run with the key of " + hello.name);
  }
  if (same_instance && peer->up && hello.counter < peer->counter) {
    // A newer announcement of the peer has overtaken this one. Use this one only to learn that the
    // peer is also in the group of nodes where it arrived.
    if (context_.peers.keeps_others(hello.node)) meet(now, hello.node, received.cell);
    return {};
  }
  const bool fresh = update_peer(now, received, hello, *peer, same_instance);
  return greet(now, received, hello, fresh);
}

void Replica::on_will(const Moment& now, const Hello& will, PeerRecord& peer) {
  if (options_.role == Role::gateway ? peer.alive : peer.up)
    context_.notice(Notice::Kind::peer_down, will.node, will.name);
  if (peer.last_heard == Instant{}) peer.last_heard = now.mono;
  presence_tracker_.on_old_hello(now, will, peer);
  presence_tracker_.on_will(now, will.node, peer);
  on_peer_down(now, will.node);
}

// Applies a peer's announcement to its record. Returns true if the peer was offline, has restarted,
// or had never announced itself.
bool Replica::update_peer(const Moment& now, const Received& received, const Hello& hello,
                          PeerRecord& peer, bool same_instance) {
  Peers& peers = context_.peers;
  const bool fresh = !peer.up || !same_instance || !peer.speaks;
  if (!same_instance) {
    peer.last_ack = 0;
    // A microcontroller is a new instance after each deep sleep. A punctual wake is no event.
    peer.alive = peer.alive && peer.sleeps && says_micro(peer.speaks.get()) &&
                 now.mono <= peer.last_heard + silence_max(peer.contact);
    peer.roster.clear();
    peer.cadence = {};
  }
  peers.update(peer, hello);
  // A restarted agent first announces no logs, and a paced one leaves its readings out.
  const bool names_logs =
      hello.role == Role::gateway || (!hello.heads.empty() && peer.contact == Duration{});
  peer.live = (names_logs && !received.retained) || (peer.live && !fresh);
  if (fresh) peer.up_since = now.mono;
  // An ordinary agent is in one cell (group of nodes) at a time, so forget its former cell. Nodes
  // that store others' logs may be in several.
  if (!peers.keeps_others(hello.node) || !same_instance) peer.cells.clear();
  peers.heard_in(hello.node, received.cell);
  peers.set_up(hello.node);
  if (!received.retained) {
    presence_tracker_.on_alive(now, hello.node, peer);
  } else {
    if (options_.role != Role::gateway || peer.last_live_utc == 0) peer.last_heard = now.mono;
    presence_tracker_.on_old_hello(now, hello, peer);
  }
  context_.clock.heard(now, hello.hlc);
  if (!received.retained) {
    time_sync_.on_hello(now, hello, peer);
  } else if (!same_instance) {
    peer.time.reset();
  }
  return fresh;
}

// Tells the replica's components that a peer has announced itself, and how far its logs go.
Result<void> Replica::greet(const Moment& now, const Received& received, const Hello& hello,
                            bool fresh) {
  const bool gateway = hello.role == Role::gateway;
  const bool keeps = context_.peers.keeps_others(hello.node);
  const bool has_connected = gateway && !received.retained && received.topic == TopicClass::gate;
  if (gateway && !received.retained) presence_tracker_.tell_all(now);
  if (fresh) {
    if (options_.role != Role::gateway)
      context_.notice(Notice::Kind::peer_up, hello.node, hello.name);
    if (gateway) time_sync_.on_gateway_up(now, has_connected);
    context_.table.touch(hello.node);  // rehash the node's logs, now that we know its group
  }
  // Even the first short Ack names the epoch.
  if (options_.role == Role::gateway && max_message_of(context_.peers, hello.node) &&
      context_.table.nodes.size() < options_.receiver.logs_max)
    context_.table.nodes.try_emplace(hello.node, NodeRecord{{}, hello.name});
  const auto record = context_.table.nodes.find(hello.node);
  if (record != context_.table.nodes.end() && !hello.heads.empty())
    record->second.present = hello.heads.front().epoch;  // the current logs are listed first
  if (fresh) on_peer_up(now, hello.node, received.cell);
  const Admitted* const says = context_.members.identity_of(hello.node);
  subscriber_.met(hello.node, says != nullptr ? says->name : hello.name);
  // A gateway that lost its connection may have lost our subscription as well.
  if (gateway && !received.retained) subscriber_.on_gateway_up(now, hello.node);
  Result<void> result;
  if (keeps_others()) {
    if (keeps) meet(now, hello.node, received.cell);
    for (const Hello::Head& head : hello.heads) {
      const LogId log{hello.node, head.epoch, head.track};
      if (!wants(log)) continue;
      // If there is no room for one log, continue with the others.
      const Result<void> claimed = receiver_.on_claim(now, log, head.head);
      if (!claimed.ok()) result = claimed;
    }
    // The Ack tells a peer what we have from others, and whether its database is an old copy.
    if (context_.in_group && !hello.heads.empty())
      receiver_.acknowledge_epoch(now, hello.node, hello.heads.front().epoch);
    PeerRecord& peer = *context_.peers.find(hello.node);
    if (result.ok() && !gateway && !received.retained && !hello.heads.empty() &&
        peer.contact == Duration{}) {
      peer.heads_at = now.utc;
      context_.check_complete(hello.node);
    }
  }
  // The gateway counts us as down until it hears us on its new connection.
  if (has_connected && !fresh && !context_.schedule.paced && !context_.in_group)
    uplink_.say_soon(now);
  if (!fresh || !context_.link_up) return result;
  if (gateway && !received.retained) uplink_.report_after_next_push();  // it has missed our Hello
  if (gateway) {
    uplink_.push_newest(now);
  } else if (keeps) {
    // We have just learned that this agent stores other nodes' logs, so we ignored its earlier
    // reports. Ask it again which of our entries it has.
    uplink_.say_soon(now);
  }
  return result;
}

// ---- presence of peers ----

const Bytes* Replica::key_of(const NodeId& node) const {
  const PeerRecord* const peer = context_.peers.find(node);
  const auto known = context_.table.nodes.find(node);
  const bool has_key = known != context_.table.nodes.end() && !known->second.public_key.empty();
  return peer != nullptr && peer->up && has_key ? &known->second.public_key : nullptr;
}

// Marks the sender of a Vector, a Digest or Segments as online, even after its MQTT last will.
void Replica::heard(const Moment& now, const Received& received, Nonce instance) {
  const NodeId& node = received.topic_node;
  // Ignore messages in our own name. On a broker without access control, anybody can send them.
  if (node == self()) return;
  PeerRecord* peer = context_.peers.find(node);
  if (peer == nullptr) {
    // We never received this peer's announcement, so create its record from stored data. Brokers
    // can lose retained messages, and some broker clusters do not share them.
    const auto record = context_.table.nodes.find(node);
    const bool known = record != context_.table.nodes.end() && !record->second.public_key.empty() &&
                       context_.members.check(node).ok();
    if (!keeps_others() || !known) return;
    const Result<PeerRecord*> added = context_.peers.add(node, received.cell);
    if (!added.ok()) return;
    peer = *added;
    peer->name = context_.name_of(node);
    peer->nonce = instance;
  }
  peer->live = peer->role == Role::gateway || (peer->live && peer->up && peer->nonce == instance);
  const bool returns = !peer->up;
  if (returns) context_.peers.set_up(node);
  if (!peer->alive) peer->up_since = now.mono;
  presence_tracker_.on_alive(now, node, *peer);
  if (!returns) return;
  if (options_.role != Role::gateway) context_.notice(Notice::Kind::peer_up, node, peer->name);
  on_peer_up(now, node, received.cell);
}

void Replica::on_peer_up(const Moment& now, const NodeId& node, CellIndex cell) {
  const bool gateway = context_.peers.is_gateway(node);
  if (gateway) subscriber_.on_gateway_up(now, node);
  if (gateway) authority_relay_.on_gateway_up(now);
  if (gateway && !context_.former_nodes.empty()) {
    offer_pause_ = {};
    offer_former_logs(now);
  }
  if (!keeps_others()) return;
  if (context_.in_group) introduce_self(now, node);
  fetcher_.on_peer_up(now, node);
  if (!gateway) answer_origin(node);
  if (context_.peers.keeps_others(node)) meet(now, node, cell);
}

// Tells only the new neighbour, because a broadcast by each of n peers would take n * n messages.
void Replica::introduce_self(const Moment& now, const NodeId& neighbour) {
  send_hello(now, TopicClass::inbox, neighbour, 0);
  presence_tracker_.tell_neighbour(now, neighbour);
  uplink_.send_health(now, neighbour);
}

void Replica::on_peer_down(const Moment& now, const NodeId& node) {
  fetcher_.on_peer_down(node);
  if (!context_.peers.set_down(node)) return;
  forwarder_.on_gateway_down(now);
  // The last pushes of that peer may have reached only our neighbours.
  if (context_.in_group) anti_entropy_.compare_soon(now);
}

// Records that a peer is in `cell` (a group of nodes). If the peer stores that group's logs, starts
// comparing logs with it.
void Replica::meet(const Moment& now, const NodeId& node, CellIndex cell) {
  Peers& peers = context_.peers;
  peers.heard_in(node, cell);
  if (!peers.is_replica(node, cell)) return;
  const bool gateway = peers.is_gateway(node);
  if (!gateway && cell == peers.backbone()) peers.hears_backbone(node);
  // Gateways normally compare logs only with each other. Once an agent replicates a cell (group of
  // nodes), they also compare logs with that agent.
  if (options_.role == Role::gateway && !gateway && !anti_entropy_.keeps(cell)) {
    anti_entropy_.keep(cell);
    for (const auto& [other, its] : peers.all()) {
      if (its.up && peers.is_replica(other, cell) && peers.in_cell(other, cell))
        anti_entropy_.on_replica_up(now, other, cell);
    }
  }
  anti_entropy_.on_replica_up(now, node, cell);
}

// Forgets a peer whose certificate was revoked. A gateway also removes the peer's retained
// announcement from the broker.
void Replica::expel(const Moment& now, const NodeId& node) {
  context_.notice(Notice::Kind::revoked, node, "the fleet's authority revoked the node");
  on_peer_down(now, node);
  // An ordinary agent stores no certificates, so it cannot tell whether the node was a gateway.
  if (!keeps_others() || context_.members.is_gateway(node)) {
    if (uplink_.forget(node)) origin_->writer().store_acks(now);
  }
  const PeerRecord* const peer = context_.peers.find(node);
  const bool kept_others =
      context_.peers.is_gateway(node) ||
      (peer != nullptr && peer->speaks && says_mirror(peer->speaks->capabilities));
  context_.peers.erase(node);
  if (options_.role == Role::gateway && node != self())
    clear_hello(node, presence_topic(kept_others));
}

}  // namespace dunlin::replication
