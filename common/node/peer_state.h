#pragma once

#include "common/node/node_view.h"

namespace dunlin::node {

// Returns whether to monitor a node's lag and silence. Returns false for this node, the authority
// and revoked nodes.
inline bool is_awaited(const replication::NodeStatus& node, const NodeReport& report) {
  return node.node != report.self && !node.authority && !node.revoked;
}

// Returns whether a node is connected, or sleeps between its sends and keeps its schedule.
inline bool is_in_touch(const replication::NodeStatus& node) {
  return node.state == replication::PeerState::up || node.state == replication::PeerState::asleep;
}

// Returns whether no gateway hears a node, and no schedule explains that.
inline bool is_away(const replication::NodeStatus& node) {
  return !is_in_touch(node) && node.state != replication::PeerState::remote;
}

}  // namespace dunlin::node
