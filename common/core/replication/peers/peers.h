#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/core/replication/peers/members.h"
#include "common/core/replication/peers/peer_record.h"

namespace dunlin::replication {

// Returns whether a peer's announced capabilities say that it stores other nodes' logs.
bool says_mirror(const std::vector<std::string>& capabilities);

// All nodes that this node has heard from, with their online state, their groups and their
// subscriptions. This table may evict a peer, so certificates are kept in Members, and keys in
// LogTable. A part that runs an exchange with a peer, such as a Fetch, keeps that exchange itself.
class Peers {
 public:
  Peers(const NodeId& self, std::vector<std::string> cells, const Members& members);

  // ---- which peers are online ----

  const PeerRecord* find(const NodeId& node) const;  // returns null for an unknown peer
  PeerRecord* find(const NodeId& node) {
    return const_cast<PeerRecord*>(std::as_const(*this).find(node));
  }
  const std::map<NodeId, PeerRecord>& all() const { return peers_; }
  // Returns the peer's record, creating it if necessary. A full table evicts the offline peer that
  // has been silent longest, or returns `too_large` if all peers are up.
  Result<PeerRecord*> add(const NodeId& node, CellIndex cell);
  void erase(const NodeId& node);
  // Copies a peer's announcement into its record. Does not mark the peer as online or offline.
  void update(PeerRecord& peer, const Hello& hello);
  // Marks a peer as online. The peer must have been added with add().
  void set_up(const NodeId& node);
  // Marks a peer as down, ends its subscription and drops its FetchState and DigestState. Call
  // Fetcher::on_peer_down() first. Returns true if the peer was an online gateway.
  bool set_down(const NodeId& node);

  // Has a record for each peer, and for nodes that we know from storage or from other gateways.
  std::map<NodeId, PresenceRecord> presence;

  // Returns whether the node is a gateway, online or offline.
  bool is_gateway(const NodeId& node) const;
  // Returns whether the peer is a gateway, or an authorised agent that replicates others' logs.
  bool keeps_others(const NodeId& node) const;
  // Returns whether the peer stores all logs of `cell` (a group of nodes) and is authorised to.
  bool is_replica(const NodeId& node, CellIndex cell) const;
  // Returns the online peers with which this node compares the logs of `cell` (a group of nodes).
  const std::set<NodeId>& replicas(CellIndex cell) const { return replicas_[cell]; }
  // Adds an online peer to those with which we compare logs. Returns false if it was among them.
  bool add_replica(const NodeId& node, CellIndex cell);

  // ---- cells (groups of nodes) ----

  CellIndex cells() const { return static_cast<CellIndex>(names_.size()); }
  const std::string& cell_name(CellIndex cell) const { return names_[cell]; }
  const std::optional<CellIndex>& backbone() const { return backbone_; }

  // Records that we heard a peer in `cell`. The peer must have been added with add().
  void heard_in(const NodeId& node, CellIndex cell);
  // Records the cell (group of nodes) of a node that we know only from another peer's list of logs.
  void place(const NodeId& node, CellIndex cell);
  bool in_cell(const NodeId& node, CellIndex cell) const;
  std::vector<NodeId> nodes_in(CellIndex cell) const;
  // Returns the cell (group of nodes) through which we send direct messages to the node. Prefers
  // the gateways' group if the node is in it. For an unknown node, returns our own first group.
  CellIndex inbox_cell(const NodeId& node) const;
  // Returns the name of the first group of nodes that the node is in, or an empty string. The group
  // that only links the gateways does not count.
  std::string_view home(const NodeId& node) const;
  bool has_cell(const NodeId& node) const { return !cells_of(node).empty(); }

  // ---- gateways ----
  // When several gateways serve the same agents, rendezvous hashing (Thaler and Ravishankar 1998)
  // picks the responsible gateway for each agent. The gateways need no coordination, and when one
  // comes or goes, only its own agents are reassigned.

  // Returns the other gateways that are up.
  const std::set<NodeId>& gateways() const { return gateways_; }
  // Returns how many gateways come before this one in being responsible for the node `origin`. If
  // the result is 0, this gateway forwards that node's segments.
  std::size_t rank(const NodeId& origin, CellIndex cell) const;
  // Returns the gateway that is responsible for the node `origin`, or null if this gateway is.
  const NodeId* first(const NodeId& origin, CellIndex cell) const;
  // Returns whether another online gateway serves `cell` (a group of nodes) and has not been late
  // in forwarding segments.
  bool any_serves(CellIndex cell) const;
  // Returns whether segments from `cell` (a group of nodes) must be forwarded to the gateways' own
  // topics, because a peer listens for them there.
  bool any_beyond(CellIndex cell) const;
  // Records that an online agent subscribes to the gateways' topics (the backbone) to replicate the
  // whole fleet.
  void hears_backbone(const NodeId& agent) { backbone_agents_.insert(agent); }

  // ---- subscriptions ----

  // Replaces an agent's subscription. Returns false if the agent has exceeded its rate limit and
  // should get no reply.
  bool subscribe(Instant now, const NodeId& agent, CellIndex cell, std::vector<Followed> follows);
  // Returns the cells (groups of nodes) in which an agent subscribes to this log of the named node.
  std::set<CellIndex> subscribed_cells(const std::string& name, Track track) const;
  // Returns the online agents that subscribe to the shared tables.
  std::set<NodeId> table_agents() const;
  bool any_subscription() const { return !followers_.empty(); }

 private:
  static constexpr std::size_t kPeersMax = 16'384;

  bool serves(const NodeId& gateway, CellIndex cell) const;
  const std::vector<CellIndex>& cells_of(const NodeId& node) const;
  void unsubscribe(const NodeId& agent, PeerRecord& peer);

  const NodeId self_;
  const std::vector<std::string> names_;
  const Members& members_;
  std::optional<CellIndex> backbone_;
  std::map<NodeId, PeerRecord> peers_;
  // For each node that we know only from other peers' lists of logs, the group that it belongs to.
  std::map<NodeId, std::vector<CellIndex>> placed_;
  // These containers hold only online peers, for fast lookup.
  std::set<NodeId> gateways_;
  std::set<NodeId> backbone_agents_;
  std::vector<std::set<NodeId>> replicas_;  // for each group, the peers that store all its logs
  // For each node name, the agents that subscribe to that node's logs.
  std::map<std::string, std::set<NodeId>> followers_;
  // The protocol version and capabilities from the latest Hello. Peers that announce the same
  // values share this object to save memory.
  std::shared_ptr<const NodeStatus::Protocol> speaks_;
};

}  // namespace dunlin::replication
