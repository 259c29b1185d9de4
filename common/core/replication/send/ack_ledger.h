#pragma once

#include <cstddef>
#include <map>
#include <vector>

#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"

namespace dunlin::replication {

// Configures when a node may delete its own entries: which gateways may acknowledge the entries,
// and how many of these gateways must do so.
struct ArchivePolicy {
  std::vector<NodeId> gateways;  // the gateways whose Acks count; empty: all
  std::size_t acks = 1;          // number of different gateways that must acknowledge
};

// Tracks which entries of this node's logs the gateways have acknowledged. An entry is "acked" once
// a quorum of gateways (ArchivePolicy) has done so.
//
// For each log that it lists, an Ack replaces the same gateway's previous Ack, because the gateway
// may have lost entries in between. Logs that it omits are unaffected.
class AckLedger {
 public:
  explicit AckLedger(ArchivePolicy policy) : policy_(std::move(policy)) {}

  // Returns whether the ArchivePolicy accepts Acks from this gateway.
  bool counts(const NodeId& gateway) const;
  // Restores which entries of `log` were acknowledged before this node restarted. They keep that
  // status until a gateway acknowledges the log without them.
  void start(const LogId& log, IntervalSet acked) { reports_[log].former = std::move(acked); }
  // Forgets the acknowledgements of all entries after `last`, because the log was truncated there.
  void roll_back(const LogId& log, Seq last);
  // Records a gateway's Ack for one log, and returns all acked entries of that log. Takes O(n log
  // n) for n intervals.
  IntervalSet heard(const LogId& log, const NodeId& gateway, IntervalSet durable);
  // Returns how many gateways have acknowledged all of `entries`. Returns 1 if the entries count as
  // acknowledged but we no longer know by which gateways, as after a restart.
  std::size_t holders(const LogId& log, Interval entries) const;
  bool has_acked(const NodeId& gateway, const LogId& log, Interval entries) const;
  // Returns whether entry `seq` was ever removed by truncating `log` with roll_back().
  bool rolled_back(const LogId& log, Seq seq) const;
  // Discards a gateway's Acks, and those whose gateways we no longer know.
  // Returns the entries that remain acked in each affected log.
  std::map<LogId, IntervalSet> forget(const NodeId& gateway);

 private:
  // Maximum number of gateways to track if the policy lists none. The gateway whose last Ack is
  // oldest is evicted first.
  static constexpr std::size_t kGatewaysMax = 32;  // as many as a peer has links
  struct Reports {
    std::map<NodeId, IntervalSet> by_gateway;
    IntervalSet former;
    IntervalSet rolled_back;
  };
  IntervalSet acked(const Reports& reports) const;
  void retire(NodeId gateway);

  ArchivePolicy policy_;
  // The gateways that have sent an acknowledgement, ordered by the time of their latest one.
  std::vector<NodeId> known_;
  std::map<LogId, Reports> reports_;
};

// Returns the sequence numbers that at least `count` of the sets contain.
IntervalSet in_at_least(std::size_t count, const std::vector<const IntervalSet*>& sets);

}  // namespace dunlin::replication
