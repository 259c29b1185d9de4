#pragma once

#include <memory>
#include <set>
#include <vector>

#include "tests/simulation/keys.h"
#include "tests/unit/common/core/replication/replica_fixture.h"

namespace dunlin::replication::test {

inline constexpr CellIndex kNorth = 0, kCore = 1;

// Tests a gateway that serves the cell (group of nodes) "north" and talks to other gateways.
class GatewayTest : public ReplicaTest {
 protected:
  void start_linked(ReceiverOptions receiver = {}) {
    ReplicaOptions options = gateway_options();
    options.receiver = receiver;
    start_linked(std::move(options));
  }
  void start_linked(ReplicaOptions options) {
    options.cells = {"north", std::string(kBackboneName)};
    if (closed_) {
      options.admission = simulation::make_admission(*authority_, *verifier_);
      options.certificate = certificate(*key_, true, options.origin.name);
    }
    start(std::move(options));
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    outputs_.clear();
  }

  // Enables certificates for all nodes that are started or introduced after this call.
  void close_fleet() { closed_ = true; }
  static Bytes certificate(Signer& authority, const Peer& of, bool gateway) {
    return simulation::fixed_certificate(authority, {of.node(), gateway, of.name});
  }
  Bytes certificate(const Signer& of, bool gateway, const std::string& name = "peer") {
    return simulation::fixed_certificate(*authority_, {of.node(), gateway, name});
  }
  void admit(Peer& peer, bool gateway) {
    if (closed_) peer.certificate = certificate(peer.key(), gateway, peer.name);
  }

  // Introduces `gateway` by delivering its greeting (Hello) in each of these groups of nodes.
  void meet(Peer& gateway, std::set<CellIndex> cells) {
    admit(gateway, true);
    for (const CellIndex cell : cells) greet(gateway, Role::gateway, {}, cell);
    serve();
  }
  // Introduces `agent` to the gateway and stores the first entry of its metadata log. Returns that
  // segment.
  SegmentRecord meet_agent(Peer& agent) {
    admit(agent, false);
    greet(agent, Role::agent);
    SegmentRecord open = agent.open();
    hear_live(agent, {open});
    serve();
    return open;
  }
  // Returns an agent for which this gateway has position `rank` in the forwarding order (0 is
  // first).
  Peer of_rank(std::size_t rank, const std::vector<NodeId>& others) {
    const Members open_fleet(nullptr);
    Peers peers(key_->node(), {"north"}, open_fleet);
    for (const NodeId& other : others) {
      peers.add(other, kNorth).value()->role = Role::gateway;
      peers.set_up(other);
    }
    for (int tries = 0;; ++tries) {
      Peer peer{Role::agent};
      if (peers.rank(peer.node(), kNorth) == rank) return peer;
      DUNLIN_CHECK(tries < 1000);
    }
  }

  struct Sent {
    Send send;
    Envelope envelope;
  };
  // Returns the messages of one kind sent to a cell (group of nodes), and drops all others.
  template <typename T>
  std::vector<Sent> sent_in(CellIndex cell) {
    std::vector<Sent> found;
    for (Send& send : take<Send>()) {
      if (send.cell != cell || send.payload.empty()) continue;
      auto envelope = decode_envelope(send.payload);
      EXPECT_TRUE(envelope.ok());
      if (std::holds_alternative<T>(envelope->message) && !is_reminder(envelope->message))
        found.push_back({std::move(send), *std::move(envelope)});
    }
    return found;
  }
  std::uint64_t refused(const std::string& reason) const {
    const auto& refused = replica_->stats().refused;
    return refused.contains(reason) ? refused.at(reason) : 0;
  }

  std::unique_ptr<Signer> authority_ = simulation::authority_key(false);
  bool closed_ = false;
};

}  // namespace dunlin::replication::test
