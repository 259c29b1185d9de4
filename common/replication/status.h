#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time.h"
#include "common/log/interval_set.h"
#include "common/log/log_id.h"
#include "common/replication/messages.h"

namespace dunlin::replication {

// Replication status for display and monitoring, as returned by Replica::status().

struct LogStatus {
  LogId log;
  Seq head = 0;    // the newest entry that is known to exist
  Seq proven = 0;  // the newest entry that is proved by a signature, and its hash
  Hash proven_hash{};
  Seq complete = 0;  // no entry of [1..complete] is missing
  std::uint64_t held_entries = 0;
  std::uint64_t missing_entries = 0;
  IntervalSet missing;
  // Entries that a gateway's retention has deleted. They do not count as missing, but this node
  // still fetches them from a peer that has them.
  std::uint64_t released_entries = 0;
  // Only for this node's logs: the number of acked entries, and of stored entries not yet acked.
  std::uint64_t acked_entries = 0;
  std::uint64_t unacked_entries = 0;
  std::uint64_t lost_entries = 0;  // entries declared lost that this node does not store
  std::uint64_t lost_readings = 0;
  std::optional<Instant> behind_since;  // since when this node knows of the oldest missing entry
  bool forked = false;
  bool sealed = false;  // the author has closed this log and writes a new one
};

// `remote` means that this node does not hear the peer directly, but only through other gateways.
enum class PeerState : std::uint8_t { up, stale, down, remote };

struct NodeStatus {
  NodeId node;
  std::string name;
  std::string cell = {};  // the node's cell; empty if not heard since we started
  Role role = Role::agent;
  PeerState state = PeerState::down;
  UtcMicros last_seen = 0;  // when we last heard from the node; 0: unknown
  struct Protocol {
    std::uint64_t minor = 0;
    std::vector<std::string> capabilities;
    bool operator==(const Protocol&) const = default;
  };
  std::shared_ptr<const Protocol> speaks = {};  // the node's protocol version; null if unknown
  // Whether the node's clock is synchronised. Empty until the node sends a fresh Hello; a Hello
  // that the broker retained may be outdated.
  std::optional<bool> synchronised = {};
  std::optional<Duration> skew = {};  // the node's clock minus ours, if both are synchronised
  std::optional<Vector::Storage> storage = {};  // disk usage, as the node last reported it
  Vector::Inputs inputs = {};                   // sensor health, as the node last reported it
  UtcMicros certified_until = 0;                // expiry of its certificate; 0: unknown
  bool cloned = false;                          // two machines run with its key
  bool revoked = false;                         // the fleet's authority has revoked the node
  std::optional<Instant> turned_away = {};      // since when new logs of the node are refused
  bool authority = false;  // this is the fleet's certificate authority, not a peer
  std::vector<LogStatus> logs = {};
};

}  // namespace dunlin::replication
