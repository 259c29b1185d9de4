#pragma once

#include <optional>
#include <set>

#include "common/core/replication/receive/fetcher.h"
#include "common/core/replication/receive/interest.h"

namespace dunlin::replication {

// A gateway answers a subscription with the matching logs, at most this many in one message. For an
// agent with shared tables, a message with fewer logs marks the end of the answer.
inline constexpr std::size_t kFollowAnswerLogs = 128;

// Subscribes an agent to other nodes' logs by node name. It sends the subscription to all gateways
// and renews it at growing intervals. Each gateway replies with a list of matching logs, which the
// agent fetches. From then on, the gateways forward new segments of those logs to the agent.
class Subscriber {
 public:
  Subscriber(Context& context, Fetcher& fetcher, const Interest& interest)
      : c_(context), fetcher_(fetcher), interest_(interest) {}

  // Returns whether the agent subscribes to this log. Subscriptions name nodes. If we do not know
  // the author's name yet, we rely on the node ids that peers have reported for the subscribed
  // names.
  bool follows(const LogId& log) const;
  // Remembers the node's id if the agent subscribes to `name`.
  void met(const NodeId& node, std::string_view name);
  // Renews our subscription soon, because a gateway that has just connected may not know it.
  void on_gateway_up(const Moment& now, const NodeId& gateway);
  void on_link_down();
  // Handles a gateway's reply to our subscription. Returns the logs that the gateway lacks and
  // should fetch from us, for example after losing its database. These are logs of table changes,
  // and the metadata logs that verify them.
  std::vector<LogId> on_answer(const Moment& now, const NodeId& gateway, const Digest& answer);
  // Renews the subscription if needed, and reports `caught_up` once all offered table changes have
  // arrived. Call it after each step.
  void tick(const Moment& now);
  void on_deadline(const Moment& now);

 private:
  static constexpr std::size_t kNodesMax = 4096;

  bool follows_any() const { return interest_.tables || !interest_.follows.empty(); }
  void follow_soon(const Moment& now);
  void await(const NodeId& gateway, const Digest::Leaf& leaf);
  bool has_all(std::map<LogId, IntervalSet>& awaited) const;
  std::vector<LogId> lacking_at(const NodeId& gateway);
  void learn(const NodeId& node);

  Context& c_;
  Fetcher& fetcher_;
  const Interest& interest_;
  std::set<NodeId> nodes_;  // ids of the nodes whose names we subscribe to, as far as known
  // One of our own old logs of table changes that a gateway can send back to us. We accept its
  // entries only after we have closed the log, and then subscribe again so that the gateway lists
  // it anew.
  std::optional<LogId> unsettled_;
  // Tracks the table changes that a gateway has offered. When all of them have arrived, the agent
  // reports `caught_up`.
  struct CatchUp {
    std::map<LogId, IntervalSet> awaited;
    bool answered = false;  // the gateway has finished listing its logs
  };
  std::map<NodeId, CatchUp> catch_ups_;  // which table changes we still await from each gateway
  // For each gateway, the table changes that it has listed so far in answer to our subscription.
  // They are collected here because an answer may span several messages.
  std::map<NodeId, std::map<LogId, IntervalSet>> listed_;
  Duration period_{};
};

}  // namespace dunlin::replication
