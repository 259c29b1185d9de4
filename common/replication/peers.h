#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/replication/members.h"
#include "common/replication/peer_record.h"

namespace dunlin::replication {

// Returns whether a Hello's capabilities announce a keeper: an agent that replicates other nodes'
// logs.
bool says_keeper(const std::vector<std::string>& capabilities);

// The table of all nodes that this node has heard from: whether they are up, their cells and their
// subscriptions. Certificates are in Members instead, because this table may forget a peer.
class Peers {
 public:
  Peers(const NodeId& self, std::vector<std::string> cells, const Members& members);

  // ---- presence ----

  const PeerRecord* find(const NodeId& node) const;  // returns null for an unknown peer
  PeerRecord* find(const NodeId& node) {
    return const_cast<PeerRecord*>(std::as_const(*this).find(node));
  }
  const std::map<NodeId, PeerRecord>& all() const { return peers_; }
  // Returns the peer's record, creating it if necessary. A full table evicts the offline peer that
  // has been silent longest, or returns `too_large` if all peers are up.
  Result<PeerRecord*> add(const NodeId& node, CellIndex cell);
  void erase(const NodeId& node);
  // Copies a Hello into the peer's record. Does not change whether the peer is up.
  void update(PeerRecord& peer, const Hello& hello);
  void set_up(const NodeId& node);  // the peer must be in the table
  // Marks a peer as down, ends its subscription and drops its FetchState and DigestState. Call
  // Fetcher::on_peer_down() first. Returns true if the peer was an online gateway.
  bool set_down(const NodeId& node);

  // Returns whether the node is a gateway, online or offline.
  bool is_gateway(const NodeId& node) const;
  // Returns whether the peer is a gateway, or an authorised agent that replicates others' logs.
  bool keeps_others(const NodeId& node) const;
  // Returns whether the peer is an authorised replica of all logs in `cell`.
  bool is_replica(const NodeId& node, CellIndex cell) const;
  // Returns the online peers with which this node compares the logs of `cell`.
  const std::set<NodeId>& replicas(CellIndex cell) const { return replicas_[cell]; }
  // Adds a peer that is up to replicas(). Returns false if the peer is listed already.
  bool add_replica(const NodeId& node, CellIndex cell);

  // ---- cells ----

  CellIndex cells() const { return static_cast<CellIndex>(names_.size()); }
  const std::string& cell_name(CellIndex cell) const { return names_[cell]; }
  const std::optional<CellIndex>& backbone() const { return backbone_; }

  void heard_in(const NodeId& node, CellIndex cell);  // the peer must be in the table
  // Records the cell (group of nodes) of a node that we know only from another peer's list of logs.
  void place(const NodeId& node, CellIndex cell);
  bool in_cell(const NodeId& node, CellIndex cell) const;
  std::vector<NodeId> nodes_in(CellIndex cell) const;
  // Returns the cell (group of nodes) whose topics carry a direct message to the node. Prefers the
  // backbone, the gateways' cell, if the node has joined it. Returns our first cell for an unknown
  // node.
  CellIndex inbox_cell(const NodeId& node) const;
  // Returns the name of the node's first cell (group of nodes), or an empty string. Skips the
  // backbone, the cell that only links gateways.
  std::string_view home(const NodeId& node) const;
  bool has_cell(const NodeId& node) const { return !cells_of(node).empty(); }

  // ---- gateways ----
  // The gateways of a cell share its nodes by rendezvous hashing (Thaler and Ravishankar 1998). So
  // they need no agreement, and a gateway that comes or goes moves only its own share.

  // Returns the other gateways that are up.
  const std::set<NodeId>& gateways() const { return gateways_; }
  // Returns this gateway's position in the order in which the cell's gateways take responsibility
  // for the node `origin`. 0 means that this gateway is responsible.
  std::size_t rank(const NodeId& origin, CellIndex cell) const;
  // Returns the gateway that is responsible for the node `origin`, or null if this gateway is.
  const NodeId* first(const NodeId& origin, CellIndex cell) const;
  // Returns whether another gateway serves the cell and forwards its segments in time.
  bool any_serves(CellIndex cell) const;
  // Returns whether any peer needs the segments of `cell` forwarded to the backbone, the topics
  // that link the gateways.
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
  std::set<NodeId> table_keepers() const;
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
  std::map<NodeId, std::vector<CellIndex>> placed_;  // the cells of nodes that have no PeerRecord
  // Indexes of the peers that are up.
  std::set<NodeId> gateways_;
  std::set<NodeId> backbone_agents_;
  std::vector<std::set<NodeId>> replicas_;             // the peers that replicate each cell
  std::map<std::string, std::set<NodeId>> followers_;  // subscribers, by the name that they follow
  // The protocol version and capabilities from the latest Hello. Peers that announce the same
  // values share this object to save memory.
  std::shared_ptr<const NodeStatus::Protocol> speaks_;
};

}  // namespace dunlin::replication
