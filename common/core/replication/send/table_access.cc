#include "common/core/replication/send/table_access.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

bool has_capability(const PeerRecord& peer, std::string_view capability) {
  return peer.speaks != nullptr && std::ranges::count(peer.speaks->capabilities, capability) > 0;
}

}  // namespace

bool TableAccess::allows(const NodeId& node) const {
  if (grants_ && (grants_->to_all || grants_->devices.contains(node))) return true;
  if (grants_ && !grants_->has_customers && !hears_of_customers()) return true;
  return peers_.keeps_others(node) || members_.manages(node);
}

bool TableAccess::hears_of_customers() const {
  return std::ranges::any_of(peers_.gateways(), [this](const NodeId& gateway) {
    return has_capability(*peers_.find(gateway), kHasCustomers);
  });
}

std::set<NodeId> TableAccess::refused() const {
  if (waits()) return {};
  std::set<NodeId> agents = peers_.table_agents();
  for (const auto& [node, peer] : peers_.all()) {
    if (has_capability(peer, kKeepsTables)) agents.insert(node);
  }
  std::erase_if(agents,
                [this](const NodeId& node) { return members_.revoked(node) || allows(node); });
  return agents;
}

}  // namespace dunlin::replication
