#pragma once
// Reads the capabilities of agents on microcontrollers ("A minimal agent" in wire_format.md).

#include <algorithm>

#include "common/base/text/text.h"
#include "common/core/replication/peers/peers.h"

namespace dunlin::replication {

inline constexpr char kMicro[] = "micro";
inline constexpr std::string_view kMaxMessage = "max_message/";
inline constexpr std::size_t kMaxMessageMin = 512;

inline bool is_micro_capability(std::string_view capability) {
  return capability == kMicro || capability.starts_with(kMaxMessage);
}

// `speaks` may be null.
inline bool says_micro(const NodeStatus::Protocol* speaks) {
  return speaks != nullptr && std::ranges::count(speaks->capabilities, kMicro) > 0;
}

// Returns the capabilities from the node's Hello, or else from storage or a Roster. May be null.
inline const NodeStatus::Protocol* protocol_of(const Peers& peers, const NodeId& node) {
  const PeerRecord* const peer = peers.find(node);
  if (peer != nullptr && peer->speaks) return peer->speaks.get();
  const auto known = peers.presence.find(node);
  return known == peers.presence.end() ? nullptr : known->second.speaks.get();
}

inline bool is_micro(const Peers& peers, const NodeId& node) {
  return says_micro(protocol_of(peers, node));
}
inline bool is_micro(const NodeStatus& node) {
  return says_micro(node.speaks.get());
}

// Returns the bytes of the largest payload that the node takes, if it has announced a limit.
inline std::optional<std::size_t> max_message_of(const Peers& peers, const NodeId& node) {
  const NodeStatus::Protocol* const speaks = protocol_of(peers, node);
  if (speaks == nullptr) return std::nullopt;
  for (const std::string_view each : speaks->capabilities) {
    if (!each.starts_with(kMaxMessage)) continue;
    return std::max(number_from<std::size_t>(each.substr(kMaxMessage.size())).value_or(0),
                    kMaxMessageMin);
  }
  return std::nullopt;
}

}  // namespace dunlin::replication
