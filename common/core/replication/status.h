#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/core/replication/link/link_status.h"
#include "common/core/replication/messages.h"

namespace dunlin::replication {

// Replication status for display and monitoring, as returned by Replica::status().

struct LogStatus {
  LogId log;
  Seq head = 0;    // the newest entry that is known to exist
  Seq proven = 0;  // the newest entry that a signed segment proves to exist
  Hash proven_hash{};
  // The last entry before each gap, with its hash. A revocation needs them to prove older entries.
  std::vector<std::pair<Seq, Hash>> before_gaps = {};
  Seq complete = 0;  // no entry up to this sequence number is missing
  std::uint64_t held_entries = 0;
  std::uint64_t missing_entries = 0;
  IntervalSet missing;
  // The number of entries that we lack and that a gateway has already deleted for retention. They
  // do not count as missing, although we still fetch them if another peer has them.
  std::uint64_t released_entries = 0;
  // How many entries gateways have acknowledged, and how many stored entries they have not. Both
  // are set only for logs that this node writes.
  std::uint64_t acked_entries = 0;
  std::uint64_t unacked_entries = 0;
  std::uint64_t lost_entries = 0;  // entries that their author dropped and that we do not have
  std::uint64_t lost_readings = 0;
  // Those of `lost_entries` that a gateway had acknowledged, and that no node has any more.
  // `lost_readings` leaves them out, because nobody knows their number of readings.
  IntervalSet gone = {};
  // In a group: entries with readings that this peer has dropped at its size limit, or that it
  // lacks and a neighbour has dropped.
  IntervalSet cut = {};
  std::optional<Instant> behind_since;  // when we learned of the oldest entry that we lack
  // All entries that were written before this time are here; 0: unknown. The lag counts from it.
  UtcMicros complete_until = 0;
  // These members are set only for a log of withheld readings, which has no missing, unacknowledged
  // or lost entries: the stored entries, and the readings of which only summaries are left.
  IntervalSet withheld = {};
  std::uint64_t reduced_readings = 0;
  bool forked = false;
  bool sealed = false;  // the author has closed this log and writes a new one
};

// `remote` means that this node does not hear the peer, but a gateway of its cell does.
// `asleep` means that the peer has disconnected between its sends, and keeps its schedule.
enum class PeerState : std::uint8_t { up, stale, down, remote, asleep };

struct NodeStatus {
  NodeId node;
  std::string name;
  std::string cell = {};  // the node's group; empty if unknown
  Role role = Role::agent;
  PeerState state = PeerState::down;
  UtcMicros last_seen = 0;  // when we or another gateway last heard the node; 0: unknown
  // When we last heard it ourselves since startup.
  UtcMicros last_live = 0;
  Nonce run = {};  // changes when the node restarts; zero if we have not heard it
  // We know where the node's logs end: it has said so since it came up, and nothing is overdue.
  bool live = false;
  // For how long the node may have written entries that we do not know of. Zero while it is `live`
  // and has no schedule.
  Duration unknown_for{};
  using Protocol = replication::Protocol;
  std::shared_ptr<const Protocol> speaks = {};  // the node's protocol version; null if unknown
  // Whether the node's clock is synchronised. Empty until the node announces itself while we are
  // connected, because an announcement that the broker retained may be outdated.
  std::optional<bool> synchronised = {};
  std::optional<Duration> skew = {};  // the node's clock minus ours, if both are synchronised
  std::optional<Vector::Storage> storage = {};  // disk usage, as the node last reported it
  Vector::Inputs inputs = {};                   // sensor health, as the node last reported it
  UtcMicros certified_until = 0;                // when the node's certificate expires; 0: unknown
  bool cloned = false;                          // two machines run with this node's key
  bool revoked = false;                         // the fleet's authority has revoked the node
  bool lacks_ends = false;  // it is not known yet which entries the revocation leaves valid
  // Since when we have refused new logs of this node, because our table of logs has no room.
  std::optional<Instant> turned_away = {};
  // We store no more of the node's changes of tables, because they exceed its quota. In our own
  // status: we store no more such changes of any node, because they take half of our storage.
  bool tables_refused = false;
  bool authority = false;  // this is the fleet's certificate authority, not a peer
  std::vector<LogStatus> logs = {};
  std::optional<LinkReport> link = {};  // as the node last reported it
  // How long the node may be silent by its schedule, with a margin. Zero if it has no schedule.
  Duration silence_max{};
  // The class in the node's certificate, which may be "". Nothing in a fleet without certificates.
  std::optional<std::string> certified_class = {};

  // Returns whether the node takes readings: it is an agent, or another node that has had some.
  bool is_device() const;
};

}  // namespace dunlin::replication
