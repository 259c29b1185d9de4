#pragma once

#include "common/base/problems/problem.h"
#include "common/base/random.h"
#include "gateway/history/copy.h"

namespace dunlin::gateway::history {

// Compares this gateway's history with that of its peers, records what it lacks, and copies that
// (docs/internals/history.md). It uses no network and no clock. Messages may be lost, repeated or
// reordered, and it keeps nothing that a restart would miss. Not thread-safe.
class Copier {
 public:
  explicit Copier(std::uint64_t seed)  // must differ for each start
      : random_(seed), generation_(random_.next()) {}

  struct Gateway {
    NodeId node;
    std::string name = {};
    bool up = true;
  };
  // Names all other gateways that are not revoked.
  void set_peers(const std::vector<Gateway>& gateways);
  bool is_peer(const NodeId& node) const { return peers_.contains(node); }
  // Without room on the disk, it fetches no records.
  void set_room(bool has_room) { has_room_ = has_room; }

  // Handles authenticated messages, does the work that is due, and returns the messages to send.
  // Call it when messages have come, and about once a second. An error loses only messages.
  Result<std::vector<PeerMessage>> step(Job& job, Instant now,
                                        std::span<const PeerMessage> received);

  // Serves as Options::may_truncate.
  bool may_truncate(const LogId& log, const Interval& entries) const;
  bool is_copying() const { return transfer_ || !queue_.empty(); }
  std::vector<Problem> problems() const;

 private:
  // A request, which is repeated until its answer comes.
  struct Request {
    std::uint64_t id = 0;  // 0 until it is sent
    Instant due{};
    int tries = 0;
  };
  struct Listed : LogList::Item {
    Instant since{};  // when the peer first listed the log
  };
  struct Peer {
    Gateway gateway = {};
    bool manages = false;
    std::map<LogId, Listed> logs = {};
    Request listing = {};
    std::int64_t listed = 0;  // the cursor of the listing
    Duration period = {};
    std::string failure = {};
    std::optional<LogId> failed_log = {};  // the failure ends when this log needs no copy
  };
  struct Lack {
    IntervalSet entries;
    Instant since;  // when they last changed
  };

  Result<void> receive(Job& job, const PeerMessage& message);
  Result<void> compare(Job& job, const Listed& theirs);
  Result<void> take_list(Job& job, Peer& peer, const LogList& list);
  Result<void> take_page(Job& job, Peer& peer, RecordPage page);
  Result<void> follow_revocations(Job& job);
  IntervalSet valid_entries(const LogId& log) const;
  Result<void> review(Job& job);
  Result<void> plan_copy(Job& job, const LogId& log);
  Result<void> plan_filling(Job& job, const Gap& gap);
  bool enqueue(Transfer transfer);
  void send(Request& request, const NodeId& peer, CopyMessage message);

  Random random_;
  std::uint64_t generation_;
  Instant now_{}, review_at_{};
  bool has_room_ = true, started_ = false;
  std::map<NodeId, Peer> peers_;
  std::map<NodeId, Revoke> revoked_;
  std::set<NodeId> distrusted_;             // those of them whose copies are invalid
  std::optional<std::string> revocations_;  // changes with `revoked_`
  std::map<LogId, Lack> lacks_;
  std::set<NodeId> coming_, stuck_;  // the authors of missing readings
  bool newly_stuck_ = false;
  std::optional<LogId> last_copied_;  // followers have yet to learn of it
  std::deque<Transfer> queue_;
  std::optional<Transfer> transfer_;
  Request fetching_;
  std::uint64_t transfer_key_ = 0;
  std::map<std::uint64_t, Instant> retry_at_;  // by a hash of the peer and the request
  std::vector<PeerMessage> out_;
};

}  // namespace dunlin::gateway::history
