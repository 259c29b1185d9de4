#pragma once

#include <functional>
#include <string>

#include "common/base/problems/problem.h"
#include "common/core/replication/replica.h"
#include "common/node/broker_link.h"
#include "common/node/group/state.h"

namespace dunlin::node {

// The last reported state of the storage.
struct DiskState {
  bool writable = true;               // the last write succeeded, and the disk has room
  std::uint64_t quarantined = 0;      // number of refused segments kept for inspection
  std::uint64_t database_bytes = 0;   // used bytes of the database
  std::uint64_t bytes_max = 0;        // what own readings may fill now; 0 = the whole disk
  std::uint64_t disk_free = 0;        // free bytes on the file system
  std::uint64_t segments_merged = 0;  // segments merged since the start
  std::uint64_t bytes_written = 0;    // bytes that this process has written to any disk
  std::uint64_t waiting = 0;          // number of requests in the disk queue
  std::uint64_t waiting_bytes = 0;    // bytes of the segments in the disk queue
};

// Maximum number of nodes that one event loop task adds to a NodeReport.
inline constexpr std::size_t kReportNodes = 1024;

// A status report of a running node. In a large fleet it is not atomic: `nodes` is collected in
// pages, and the other fields are sampled with the last page.
struct NodeReport {
  Moment now;
  NodeId self;
  Epoch epoch;
  std::vector<replication::NodeStatus> nodes;
  replication::Stats stats;
  BrokerState broker;
  bool broker_exposed = false;         // the link is unencrypted and leaves this machine
  std::uint64_t messages_dropped = 0;  // messages dropped because the mailbox was full
  std::uint64_t mutes = 0;             // how often a flooding sender was muted
  std::uint64_t messages_waiting = 0;
  std::uint64_t messages_waiting_bytes = 0;
  DiskState disk;
  std::vector<Problem> problems = {};      // the contents of the node's ProblemList
  bool awaits_ack = true;                  // false while readings wait by design, see Replica
  bool round_runs = false;                 // an agent may be about to write summaries
  std::optional<group::State> group = {};  // set in a group, which has no broker

  // Returns whether this node would hear others, so that their silence means something.
  bool listens() const { return broker.connected || (group && group->port != 0); }
};

// Returns the pause between two routine passes over all nodes. It grows with the fleet, so that
// such passes take a fixed share of the processor.
inline Duration routine_pause(std::size_t nodes) {
  return std::chrono::milliseconds(4 * static_cast<std::int64_t>(nodes));
}

// Interface for querying the status of a running node. Thread-safe.
class NodeView {
 public:
  virtual ~NodeView() = default;
  virtual NodeReport
  report() = 0;  // waits for the node's loop, several times if there are many nodes
  // Returns a cheaper report, which may leave out the complete logs of agents.
  virtual NodeReport gaps_report() { return report(); }
  // Returns a report without `nodes`, at a cost that does not depend on the fleet.
  virtual NodeReport brief_report() = 0;
  // Returns whether the certificate of this node or client is revoked. Blocks on the event loop.
  virtual bool revoked(const NodeId& who) = 0;
  // Returns whether the node also replicates logs from outside the cells (groups of nodes) that it
  // serves. Blocks on the event loop.
  virtual bool keeps_other_cells() = 0;
  virtual BrokerState broker() const = 0;
  virtual DiskState disk_state() const = 0;
  // Returns the list whose problems appear in the node's status.
  virtual ProblemList& problems() = 0;
  // See Replica::announce(). A capability has at most 128 bytes. Blocks on the event loop.
  virtual void announce(const std::string& prefix, const std::string& capability) = 0;
  // See Replica::grant_tables() and replication::TableAccess. These block on the event loop.
  virtual void grant_tables(const replication::TableGrants& grants) = 0;
  virtual bool hears_of_customers() = 0;
  virtual std::set<NodeId> refused_tables() = 0;

  // Sets a callback that runs when entries from other nodes become durable on this node. `latency`
  // is the time since their author appended them. It must not block; see Node.
  using OnReplicated = std::function<void(const replication::Replicated&, Duration latency)>;
  virtual void on_replicated(OnReplicated callback) = 0;
  // Sets a callback that runs when queries can see new readings of any node, this one included.
  // `earliest` is the time of the earliest new reading, or 0 if unknown. It must not block.
  using OnReadings = std::function<void(const NodeId& origin, UtcMicros earliest)>;
  virtual void on_readings(OnReadings callback) = 0;
};

}  // namespace dunlin::node
