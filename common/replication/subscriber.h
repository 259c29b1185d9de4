#pragma once

#include <optional>
#include <set>

#include "common/replication/fetcher.h"
#include "common/replication/interest.h"

namespace dunlin::replication {

// The most logs that a gateway lists in one message when it answers a subscription request
// (Follow). An agent with shared tables recognises the end of the answer by a message with fewer
// logs.
inline constexpr std::size_t kFollowAnswerLogs = 128;

// Subscribes an agent to other nodes' logs by node name. It sends a Follow message to all gateways
// and repeats it at growing intervals. Gateways reply with a list of matching logs, which the agent
// fetches. They then forward new segments to the agent's cell, and table changes to its inbox.
class Subscriber {
 public:
  Subscriber(Context& context, Fetcher& fetcher, const Interest& interest)
      : c_(context), fetcher_(fetcher), interest_(interest) {}

  // Returns whether the agent subscribes to this log. Subscriptions go by node name; if we lack the
  // author's name, checks whether its id is known to match a subscription.
  bool follows(const LogId& log) const;
  // Remembers the node's id if the agent subscribes to `name`.
  void met(const NodeId& node, std::string_view name);
  // Renews the subscription soon, because a gateway is new or may have lost it.
  void on_gateway_up(const Moment& now, const NodeId& gateway);
  void on_link_down();
  // Handles a gateway's reply to our subscription. Returns the logs that the gateway should fetch
  // from us, for example after losing its database: table changes that it lacks, and their authors'
  // control tracks.
  std::vector<LogId> on_answer(const Moment& now, const NodeId& gateway, const Digest& answer);
  // Renews the subscription if needed, and reports `caught_up` once all offered table changes have
  // arrived. Call it after each step.
  void look(const Moment& now);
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
  std::set<NodeId> nodes_;  // nodes with a followed name, as far as known
  // One of this agent's own logs of table changes that a gateway has offered to send back. The
  // agent cannot accept the log before it has closed it. Once it has, it subscribes again to get a
  // new offer.
  std::optional<LogId> unsettled_;
  // Tracks the table changes that a gateway has offered. When all of them have arrived, the agent
  // reports `caught_up`.
  struct CatchUp {
    std::map<LogId, IntervalSet> awaited;
    bool answered = false;  // the gateway has listed all its logs in `awaited`
  };
  std::map<NodeId, CatchUp> catch_ups_;  // progress with each gateway
  // The log entries with table changes that each gateway has listed so far in its answer to our
  // subscription. An answer may span several messages.
  std::map<NodeId, std::map<LogId, IntervalSet>> listed_;
  Duration period_{};
};

}  // namespace dunlin::replication
