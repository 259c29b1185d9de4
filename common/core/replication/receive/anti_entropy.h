#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/core/replication/receive/answer_timer.h"
#include "common/core/replication/receive/fetcher.h"

namespace dunlin::replication {

// Keeps replicas of the same logs in sync, at a cost independent of the logs' length.
//
// A replica stores all logs of a scope: one cell (a group of agents) or the whole fleet. It
// summarises them in a hash trie. Periodically, one replica broadcasts its root hashes in a Digest
// message, and a replica with different hashes replies after a random delay. The two descend the
// trie, one level per message, to find the logs that differ. The Fetcher then requests the missing
// entries. See "Digests" in replication.md.
//
// The peers of a group do not all hear each other. So each pair of neighbours compares on its own,
// and a peer offers new entries to the neighbours that do not hear their author.
class AntiEntropy {
 public:
  // Set `only_cell` on an agent that stores only the logs of its own group of nodes. The agent then
  // compares all its stored logs with that group.
  AntiEntropy(Context& context, Fetcher& fetcher, Role role, bool only_cell);

  // Starts comparing logs with the peers in `cell` (a group of nodes). An ordinary group compares
  // the logs of its own agents. The gateways' group compares all logs.
  void keep(CellIndex cell);
  bool keeps(CellIndex cell) const { return scopes_.contains(cell); }

  void on_replica_up(const Moment& now, const NodeId& node, CellIndex cell);
  void on_link_down();
  Result<void> on_digest(const Moment& now, const Received& received, const Digest& digest,
                         std::uint64_t counter);
  // Compares logs again with peers that have just sent new entries, because they may have more.
  void tick(const Moment& now);
  void on_deadline(const Moment& now);

  // ---- only in a group ----
  // Compares with all neighbours within a second.
  void compare_soon(const Moment& now);
  // Compares once this peer has stopped writing, because a full queue may have dropped a push.
  void on_written(const Moment& now);
  // Offers the logs in `news` to the neighbours that may lack their newest entries. Each log comes
  // with the peer that has sent these entries.
  void relay(const Moment& now, std::map<LogId, NodeId> news);
  // Handles such an offer.
  Result<void> on_relayed(const Moment& now, const NodeId& neighbour, const Digest& offer);

  std::optional<Instant> next_deadline() const;
  // Describes a log for comparison with a peer: its newest entry, its gaps and its first retained
  // entry.
  Digest::Log log_of(const LogId& log) const;

 private:
  struct Scope {
    DigestTrie trie;
    Instant due{};  // when we next broadcast the hashes of our logs
    Duration period{};
    // The root hashes of our trie at the time when we, or an identical replica, last broadcast
    // them.
    DigestPair said;
    // When we, or a replica with identical logs, last broadcast the trie's root hashes.
    std::optional<Instant> asked_at;
    std::optional<Instant> answer_at;
  };
  struct Echo {
    std::uint64_t counter = 0;
    Instant sent;
  };

  bool belongs(CellIndex cell, const LogId& log) const;
  void refresh();  // rehashes the logs that have changed
  // Schedules the next broadcast of our log hashes. Set `same` if the hashes have not changed since
  // the last broadcast; the interval then doubles.
  void rest(const Moment& now, Scope& scope, bool same);
  // Cancels our scheduled reply to a peer's broadcast of its log hashes.
  void leave_answer(Scope& scope);
  // Broadcasts the root hashes of our trie, so that peers can compare their logs with ours.
  void say(const Moment& now, CellIndex cell, Scope& scope);
  // Sends a Digest to one peer, or to all if `to` is null.
  void send(const Moment& now, CellIndex cell, const NodeId* to, Digest digest);
  // Adds one subtree of the hash trie to the message `out`. A small subtree is sent as a list of
  // its logs, and a large one as the hashes of its children.
  void show(const Scope& scope, const TriePath& path, Digest& out) const;
  // Compares the trie nodes in a peer's Digest with ours, and adds the differences to the reply
  // `out`.
  void walk(const Moment& now, Scope& scope, const NodeId& peer, const Digest& theirs, Digest& out);
  // Assigns the authors of the logs that a peer lists to `cell` (a group of nodes), unless we know
  // their group already.
  void settle(CellIndex cell, const Digest& theirs);
  // Compares the logs that a peer listed with ours.
  void compare(const Moment& now, const Scope& scope, const NodeId& peer, const Digest::Leaf& leaf,
               Digest& out);
  // Returns a log's newest entry and gaps, without entries that a revocation has made invalid. The
  // newest entry is 0 if no entry is valid.
  Vector::Item counted(const LogId& log) const;
  void send_offers(const Moment& now);
  void report_caught_up();
  DigestState& state_of(const NodeId& replica) { return *c_.peers.find(replica)->digests; }

  Context& c_;
  Fetcher& fetcher_;
  const Role role_;
  const bool only_cell_;
  std::map<CellIndex, Scope> scopes_;
  AnswerTimer timer_;
  // Our last broadcast. The broker delivers it back to us, which measures the round-trip time.
  std::optional<Echo> echo_;
  std::optional<Instant> quiet_at_;  // see on_written()
  std::map<LogId, NodeId> to_offer_;
  std::optional<Instant> offer_at_;
  std::set<NodeId> catching_up_;  // the neighbours in the state CatchUp::fetching
};

}  // namespace dunlin::replication
