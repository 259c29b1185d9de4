#include "common/core/replication/peers/peers.h"

#include <algorithm>
#include <charconv>

#include "common/base/check.h"
#include "common/base/sha256.h"

#include "common/core/replication/peers/micro_peer.h"

namespace dunlin::replication {

namespace {

// Returns the weight for rendezvous hashing: the gateway with the greatest weight ranks first among
// the gateways that serve `origin`.
Hash weight(const NodeId& gateway, const NodeId& origin) {
  Bytes both(gateway.bytes.begin(), gateway.bytes.end());
  both.insert(both.end(), origin.bytes.begin(), origin.bytes.end());
  return sha256(both);
}

bool says(const std::vector<std::string>& capabilities, std::string_view capability) {
  return std::ranges::find(capabilities, capability) != capabilities.end();
}

}  // namespace

bool says_mirror(const std::vector<std::string>& capabilities) {
  return says(capabilities, kKeepsCell) || says(capabilities, kKeepsFleet) ||
         says(capabilities, kFollows);
}

Peers::Peers(const NodeId& self, std::vector<std::string> cells, const Members& members)
    : self_(self), names_(std::move(cells)), members_(members), replicas_(names_.size()) {
  const auto backbone = std::ranges::find(names_, kBackboneName);
  if (backbone != names_.end()) backbone_ = static_cast<CellIndex>(backbone - names_.begin());
}

// ---- presence ----

const PeerRecord* Peers::find(const NodeId& node) const {
  const auto peer = peers_.find(node);
  return peer == peers_.end() ? nullptr : &peer->second;
}

Result<PeerRecord*> Peers::add(const NodeId& node, CellIndex cell) {
  if (PeerRecord* const known = find(node)) return known;
  if (peers_.size() >= kPeersMax) {
    auto oldest = peers_.end();
    for (auto it = peers_.begin(); it != peers_.end(); ++it) {
      if (it->second.up) continue;
      if (oldest == peers_.end() || it->second.last_heard < oldest->second.last_heard) oldest = it;
    }
    if (oldest == peers_.end())
      return {Errc::too_large,
              "the table of peers is full: all " + std::to_string(kPeersMax) + " are up"};
    presence.erase(oldest->first);
    erase(NodeId(oldest->first));
  }
  PeerRecord& peer = peers_[node];
  if (auto placed = placed_.extract(node)) peer.cells = std::move(placed.mapped());
  heard_in(node, cell);
  return &peer;
}

void Peers::erase(const NodeId& node) {
  set_down(node);
  peers_.erase(node);
  placed_.erase(node);
}

void Peers::update(PeerRecord& peer, const Hello& hello) {
  NodeStatus::Protocol speaks{hello.minor, hello.capabilities};
  if (hello.role == Role::gateway) std::erase_if(speaks.capabilities, is_micro_capability);
  if (!speaks_ || *speaks_ != speaks)
    speaks_ = std::make_shared<NodeStatus::Protocol>(std::move(speaks));
  peer.speaks = speaks_;
  peer.mirror = says_mirror(hello.capabilities);
  peer.keeps_cell = says(hello.capabilities, kKeepsCell);
  peer.keeps_fleet = says(hello.capabilities, kKeepsFleet);
  const bool same_run = peer.nonce == hello.nonce && peer.contact > Duration{};
  if (!same_run) {
    peer.contact = {};
    peer.sleeps = false;
  }
  for (const std::string& text : hello.capabilities) {
    if (same_run || !(text.starts_with(kPaced) || text.starts_with(kSleeps))) continue;
    std::uint64_t seconds = 0;
    std::from_chars(text.data() + text.find('/') + 1, text.data() + text.size(), seconds);
    peer.set_contact(seconds);
    peer.sleeps = text.starts_with(kSleeps);
  }
  peer.role = hello.role;
  peer.name = hello.name;
  peer.nonce = hello.nonce;
  peer.counter = hello.counter;
  peer.public_key = hello.role == Role::gateway ? hello.public_key : Bytes();
}

void Peers::set_up(const NodeId& node) {
  PeerRecord& peer = peers_.at(node);
  DUNLIN_CHECK(!peer.cells.empty());
  peer.up = true;
  if (peer.role == Role::gateway) {
    gateways_.insert(node);
  } else {
    gateways_.erase(node);
  }
}

bool Peers::set_down(const NodeId& node) {
  PeerRecord* const peer = find(node);
  if (peer == nullptr) return false;
  peer->up = peer->alive = peer->overdue = false;
  peer->roster.clear();
  // The caller must have called Fetcher::on_peer_down() first.
  DUNLIN_CHECK(!peer->fetch || !peer->fetch->fetch_at);
  peer->fetch.reset();
  peer->digests.reset();
  for (std::set<NodeId>& replicas : replicas_) replicas.erase(node);
  backbone_agents_.erase(node);
  unsubscribe(node, *peer);
  return gateways_.erase(node) > 0;
}

bool Peers::is_gateway(const NodeId& node) const {
  const PeerRecord* const peer = find(node);
  return peer != nullptr && peer->role == Role::gateway;
}

bool Peers::keeps_others(const NodeId& node) const {
  const PeerRecord* const peer = find(node);
  if (peer == nullptr) return false;
  return peer->role == Role::gateway || (peer->mirror && members_.may_keep_cell(node));
}

bool Peers::is_replica(const NodeId& node, CellIndex cell) const {
  const PeerRecord* const peer = find(node);
  if (peer == nullptr) return false;
  if (peer->role == Role::gateway) return true;
  if (cell == backbone_) return peer->keeps_fleet && members_.may_keep_fleet(node);
  return peer->keeps_cell && members_.may_keep_cell(node);
}

bool Peers::add_replica(const NodeId& node, CellIndex cell) {
  DUNLIN_CHECK(peers_.at(node).up);
  return replicas_[cell].insert(node).second;
}

// ---- cells (groups of nodes) ----

const std::vector<CellIndex>& Peers::cells_of(const NodeId& node) const {
  static const std::vector<CellIndex> kNone;
  if (const PeerRecord* const peer = find(node)) return peer->cells;
  const auto placed = placed_.find(node);
  return placed == placed_.end() ? kNone : placed->second;
}

void Peers::heard_in(const NodeId& node, CellIndex cell) {
  std::vector<CellIndex>& cells = peers_.at(node).cells;
  const auto at = std::ranges::lower_bound(cells, cell);
  if (at == cells.end() || *at != cell) cells.insert(at, cell);
}

void Peers::place(const NodeId& node, CellIndex cell) {
  if (!has_cell(node)) placed_[node] = {cell};
}

bool Peers::in_cell(const NodeId& node, CellIndex cell) const {
  return std::ranges::binary_search(cells_of(node), cell);
}

std::vector<NodeId> Peers::nodes_in(CellIndex cell) const {
  std::vector<NodeId> nodes;
  for (const auto& [node, peer] : peers_) {
    if (std::ranges::binary_search(peer.cells, cell)) nodes.push_back(node);
  }
  for (const auto& [node, cells] : placed_) {
    if (std::ranges::binary_search(cells, cell)) nodes.push_back(node);
  }
  std::ranges::sort(nodes);
  return nodes;
}

CellIndex Peers::inbox_cell(const NodeId& node) const {
  const std::vector<CellIndex>& cells = cells_of(node);
  if (backbone_ && std::ranges::binary_search(cells, *backbone_)) return *backbone_;
  return cells.empty() ? 0 : cells.front();
}

std::string_view Peers::home(const NodeId& node) const {
  for (const CellIndex cell : cells_of(node)) {
    if (cell != backbone_) return names_[cell];
  }
  return {};
}

// ---- gateways ----

bool Peers::serves(const NodeId& gateway, CellIndex cell) const {
  const PeerRecord& peer = peers_.at(gateway);
  return !peer.overdue && std::ranges::binary_search(peer.cells, cell);
}

std::size_t Peers::rank(const NodeId& origin, CellIndex cell) const {
  const Hash ours = weight(self_, origin);
  return static_cast<std::size_t>(std::ranges::count_if(gateways_, [&](const NodeId& other) {
    return serves(other, cell) && weight(other, origin) > ours;
  }));
}

const NodeId* Peers::first(const NodeId& origin, CellIndex cell) const {
  const NodeId* first = nullptr;
  Hash most = weight(self_, origin);
  for (const NodeId& other : gateways_) {
    if (!serves(other, cell)) continue;
    const Hash its = weight(other, origin);
    if (its > most) {
      most = its;
      first = &other;
    }
  }
  return first;
}

bool Peers::any_serves(CellIndex cell) const {
  return std::ranges::any_of(gateways_, [&](const NodeId& other) { return serves(other, cell); });
}

bool Peers::any_beyond(CellIndex cell) const {
  if (!backbone_) return false;
  return !backbone_agents_.empty() || std::ranges::any_of(gateways_, [&](const NodeId& other) {
    return in_cell(other, *backbone_) && !in_cell(other, cell);
  });
}

// ---- subscriptions ----

bool Peers::subscribe(Instant now, const NodeId& agent, CellIndex cell,
                      std::vector<Followed> follows) {
  PeerRecord& peer = peers_.at(agent);
  DUNLIN_CHECK(peer.up);  // only an online peer can have a subscription
  unsubscribe(agent, peer);
  if (!peer.subscription) peer.subscription = PeerRecord::Subscription{};
  PeerRecord::Subscription& its = *peer.subscription;
  for (const Followed& each : follows) followers_[each.node].insert(agent);
  its.cell = cell;
  its.follows = std::move(follows);
  return its.answers.take(now, PeerRecord::Subscription::kAnswerSeconds);
}

// Ends an agent's subscription but keeps its rate limit for Follow messages, so that the agent
// cannot reset the limit by reconnecting.
void Peers::unsubscribe(const NodeId& agent, PeerRecord& peer) {
  if (!peer.subscription) return;
  for (const Followed& each : std::exchange(peer.subscription->follows, {})) {
    const auto named = followers_.find(each.node);
    // If the subscription lists a node twice, an earlier iteration may have removed it already.
    if (named == followers_.end()) continue;
    named->second.erase(agent);
    if (named->second.empty()) followers_.erase(named);
  }
}

std::set<NodeId> Peers::table_agents() const {
  const auto all = followers_.find(std::string(kEveryNode));
  return all == followers_.end() ? std::set<NodeId>() : all->second;
}

std::set<CellIndex> Peers::subscribed_cells(const std::string& name, Track track) const {
  std::set<CellIndex> cells;
  const auto named = followers_.find(name);
  if (named == followers_.end()) return cells;
  for (const NodeId& agent : named->second) {
    const PeerRecord::Subscription& its = *peers_.at(agent).subscription;
    if (covers(its.follows, name, track)) cells.insert(its.cell);
  }
  return cells;
}

}  // namespace dunlin::replication
