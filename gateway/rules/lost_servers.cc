#include "gateway/rules/lost_servers.h"

#include <algorithm>

#include "common/node/peer_state.h"

namespace dunlin::gateway {

void LostServers::observe(std::vector<NodeId> servers, const node::NodeReport& report) {
  using replication::PeerState;
  servers_ = std::move(servers);
  std::set<NodeId> lost;
  if (servers_.size() > 1) lost.insert(servers_.begin(), servers_.end());
  for (const replication::NodeStatus& node : report.nodes) {
    if (!node::is_awaited(node, report) || !node::is_away(node)) lost.erase(node.node);
  }
  // The gateway connects anew when a bridge breaks. Until then, it may have heard the devices of
  // the lost server.
  const bool reconnected =
      std::exchange(connects_, report.broker.connects) != report.broker.connects;
  const bool begins = reconnected || !std::ranges::includes(lost_, lost);
  lost_ = std::move(lost);
  if (begins || lost_.empty()) {
    heard_.clear();
    since_ = report.now.utc;
  }
  unwatched_ = 0;
  if (lost_.empty()) return;
  for (const replication::NodeStatus& node : report.nodes) {
    // A device with a schedule counts as up before it has spoken.
    const bool speaks = node.state == PeerState::remote ||
                        (node.state == PeerState::up && node.silence_max == Duration());
    if (node.node == report.self || node.last_live > since_ || (speaks && !begins))
      heard_.insert(node.node);
    if (node.role == Role::agent && node::is_awaited(node, report) && !watches(node.node))
      ++unwatched_;
  }
}

bool LostServers::is_behind_first(const NodeId& server) const {
  return lost_.contains(server) && server != servers_.front() && lost_.contains(servers_.front());
}

}  // namespace dunlin::gateway
