#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "tests/simulation/sim_node.h"

namespace dunlin::simulation {

// Observes every message and commit of a simulation, and checks these invariants:
// - Committed entries survive a restart.
// - A gateway acknowledges only entries that it has committed.
// - A node treats its entries as acknowledged only after signed Acks from enough gateways.
// - A node deletes its unacknowledged entries only if it declares them lost.
// - Messages stay within their size limit and can be decoded.
//
// Reports violations to a callback.
class Audit {
 public:
  using Problem = std::function<void(std::string)>;
  Audit(Problem problem, std::size_t acks_needed)
      : problem_(std::move(problem)), acks_needed_(acks_needed) {}

  // Identifies the node whose message or commit is being checked.
  struct Party {
    std::size_t index = 0;
    std::string name;
    NodeId id;
    bool gateway = false;
  };
  // Checks an outgoing message. Returns true if its sender is a gateway that claims to have stored
  // entries.
  bool sent(const Party& by, const replication::Send& send);
  void committed(const Party& by, const replication::Write& write,
                 std::span<const WriteOutcome> outcomes);
  void opened(const Party& by, const SimStore::Contents& contents);
  // Stops expecting the node's committed entries, because its database was deleted or restored from
  // a backup.
  void forgot(const Party& by);
  // Records that a gateway acknowledged these entries. Call this when a test builds the Ack by
  // hand.
  void claimed(std::size_t gateway, const replication::Vector::Item& item);

  // Returns the forked logs: those in which different entries were committed under the same
  // sequence number.
  const std::set<LogId>& forked() const { return forked_; }
  // Returns the forks that nodes can detect, because a gateway stored one of the conflicting
  // versions.
  const std::set<LogId>& public_forks() const { return public_forks_; }
  std::uint64_t sent_messages(std::size_t node, const std::string& name) const;
  std::uint64_t sent_messages(std::size_t node) const;
  std::uint64_t committed_entries(std::size_t node) const;

 private:
  struct Node {
    // The log entries that the node has stored, declared lost or deleted by retention.
    std::map<LogId, IntervalSet> committed;
    std::map<std::string, std::uint64_t, std::less<>> sent;
    std::uint64_t entries = 0;
  };
  struct Word {       // the entries of one log that a gateway has acknowledged
    IntervalSet now;  // entries acknowledged since the gateway last lost its database
    IntervalSet ever;
  };
  void check_acked(const Party& by, const Acked& acked);
  void check_release(const Party& by, const Release& release);
  void note_hash(const SegmentInfo& info, bool gateway);

  Problem problem_;
  std::size_t acks_needed_;
  std::map<std::size_t, Node> nodes_;
  std::map<LogId, std::map<std::size_t, Word>> words_;  // acknowledged entries, by log and gateway
  // The hash of each segment's last entry.
  std::map<LogId, std::map<Seq, Hash>> hashes_, public_hashes_;
  std::map<LogId, IntervalSet> lost_;  // entries that their authors declared lost
  std::set<LogId> forked_, public_forks_;
};

}  // namespace dunlin::simulation
