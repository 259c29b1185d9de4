#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/replication/answer_timer.h"
#include "common/replication/fetcher.h"

namespace dunlin::replication {

// Keeps replicas of the same logs in sync, at a cost independent of the logs' length.
//
// A replica stores all logs of a scope: one cell (a group of agents) or the whole fleet. It
// summarises them in a hash trie. Periodically, one replica broadcasts its root hashes in a Digest
// message, and a replica with different hashes replies after a random delay. The two descend the
// trie, one level per message, to find the logs that differ. The Fetcher then requests the missing
// entries. See "Digests" in replication.md.
class AntiEntropy {
 public:
  // Set `only_cell` for an agent that replicates only the logs of its own cell (group of nodes).
  // Every stored log then counts as part of that cell.
  AntiEntropy(Context& context, Fetcher& fetcher, Role role, bool only_cell);

  // Starts comparing the logs of the nodes in `cell` with peers. For the backbone, the cell that
  // links the gateways, compares the logs of all nodes.
  void keep(CellIndex cell);
  bool keeps(CellIndex cell) const { return scopes_.contains(cell); }

  void on_replica_up(const Moment& now, const NodeId& node, CellIndex cell);
  void on_link_down();
  Result<void> on_digest(const Moment& now, const Received& received, const Digest& digest,
                         std::uint64_t counter);
  // Compares logs again with peers that have just sent new entries, because they may have more.
  void look(const Moment& now);
  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;
  // Describes a log for comparison with a peer: its newest entry, its gaps and its first retained
  // entry.
  Digest::Log log_of(const LogId& log) const;

 private:
  struct Scope {
    DigestTrie trie;
    Instant due{};  // time of this node's next Digest
    Duration period{};
    DigestPair said;  // the root hashes that we, or an identical replica, last broadcast
    std::optional<Instant> asked_at;  // when our root hashes were last broadcast, by any node
    std::optional<Instant> answer_at;
  };
  struct Echo {
    std::uint64_t counter = 0;
    Instant sent;
  };

  bool belongs(CellIndex cell, const LogId& log) const;
  void refresh();  // brings the tries up to date
  // Schedules the next Digest. `same` says that the trie's root hashes have not changed, which
  // doubles the interval between Digests.
  void rest(const Moment& now, Scope& scope, bool same);
  void leave_answer(Scope& scope);                            // cancels our pending answer
  void say(const Moment& now, CellIndex cell, Scope& scope);  // broadcasts our root hashes
  // Sends a Digest to one peer, or to all if `to` is null.
  void send(const Moment& now, CellIndex cell, const NodeId* to, Digest digest);
  // Describes a trie path in `out`: lists its logs if they are few, else the hashes of its
  // children.
  void show(const Scope& scope, const TriePath& path, Digest& out) const;
  // Compares the trie nodes in a peer's Digest with ours, and adds the differences to the reply
  // `out`.
  void walk(const Moment& now, Scope& scope, const NodeId& peer, const Digest& theirs, Digest& out);
  // Records that nodes in the peer's Digest belong to `cell`, if their cell was unknown.
  void settle(CellIndex cell, const Digest& theirs);
  // Compares the logs that a peer listed with ours.
  void compare(const Moment& now, const Scope& scope, const NodeId& peer, const Digest::Leaf& leaf,
               Digest& out);
  // Describes a log without the entries that a revocation made invalid. The head is 0 if none is
  // valid.
  Vector::Item counted(const LogId& log) const;
  DigestState& state_of(const NodeId& replica) { return *c_.peers.find(replica)->digests; }

  Context& c_;
  Fetcher& fetcher_;
  const Role role_;
  const bool only_cell_;
  std::map<CellIndex, Scope> scopes_;
  AnswerTimer timer_;
  std::optional<Echo> echo_;  // times how long the broker takes to echo our last broadcast
};

}  // namespace dunlin::replication
