#pragma once

#include <cstddef>
#include <map>
#include <vector>

#include "common/log/interval_set.h"
#include "common/log/log_id.h"

namespace dunlin::replication {

// Configures when a node may delete its own entries: which gateways may acknowledge the entries,
// and how many of these gateways must do so.
struct ArchivePolicy {
  std::vector<NodeId> gateways;  // empty: every gateway of the fleet
  std::size_t acks = 1;          // from different gateways
};

// Tracks which entries of this node's own logs the gateways have acknowledged. Each Ack replaces
// the same gateway's previous Ack, because the gateway may have lost its database in between. An
// entry is acked once enough gateways report it; the ledger does not wait for the others.
class AckLedger {
 public:
  explicit AckLedger(ArchivePolicy policy) : policy_(std::move(policy)) {}

  // Returns whether Acks of this gateway count.
  bool counts(const NodeId& gateway) const;
  // Sets the entries that were acked before this start. They stay acked until a gateway reports
  // something else.
  void start(const LogId& log, IntervalSet acked) { reports_[log].former = std::move(acked); }
  // Forgets all Acks for entries beyond `last`.
  void roll_back(const LogId& log, Seq last);
  // Notes which entries a gateway signed as durable. Returns the entries that enough gateways hold.
  // O(intervals log intervals).
  IntervalSet heard(const LogId& log, const NodeId& gateway, IntervalSet durable);
  // Returns how many gateways have acknowledged all of `entries`. Returns 1 if the only Acks date
  // from before this node's restart, because their senders are no longer known.
  std::size_t holders(const LogId& log, Interval entries) const;
  // Returns whether roll_back() has removed an entry with this number since the start.
  bool rolled_back(const LogId& log, Seq seq) const;
  // Removes the Acks of a gateway. Returns what enough of the other gateways hold, by log.
  std::map<LogId, IntervalSet> forget(const NodeId& gateway);

 private:
  // Number of gateways to remember if the policy names none. Beyond it, the gateway that was silent
  // longest is forgotten.
  static constexpr std::size_t kGatewaysMax = 16;
  struct Reports {
    std::map<NodeId, IntervalSet> by_gateway;
    IntervalSet former;
    IntervalSet rolled_back;
  };
  IntervalSet acked(const Reports& reports) const;
  void retire(NodeId gateway);

  ArchivePolicy policy_;
  std::vector<NodeId> known_;  // gateways that sent an Ack, the latest one last
  std::map<LogId, Reports> reports_;
};

// Returns the sequence numbers that at least `count` of the sets contain.
IntervalSet in_at_least(std::size_t count, const std::vector<const IntervalSet*>& sets);

}  // namespace dunlin::replication
