#pragma once

#include <optional>
#include <set>

#include "common/replication/fetcher.h"
#include "common/replication/interest.h"

namespace dunlin::replication {

// The most logs that a gateway lists in one message when it answers a Follow. An agent with shared
// tables recognises the end of the answer by a message with fewer logs.
inline constexpr std::size_t kFollowAnswerLogs = 128;

// Subscribes an agent to other nodes' logs by node name. It sends a Follow message to all gateways
// and repeats it at growing intervals. Gateways reply with a list of matching logs, which the agent
// fetches. They then forward new segments to the agent's cell, and table changes to its inbox.
class Subscriber {
 public:
  Subscriber(Context& context, Fetcher& fetcher, const Interest& interest)
      : c_(context), fetcher_(fetcher), interest_(interest) {}

  // Returns whether the agent follows this log. If the node's name is unknown, decides by node id
  // and track.
  bool follows(const LogId& log) const;
  // Remembers the node's id if the agent subscribes to `name`.
  void met(const NodeId& node, std::string_view name);
  // Sends a Follow soon, because a gateway is new or may have lost the subscription.
  void on_gateway_up(const Moment& now, const NodeId& gateway);
  void on_link_down();
  // Handles a gateway's reply to our Follow. Returns the logs to offer back: table logs with
  // entries that the gateway lacks (it may have lost its database), and the track 0 of each.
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
  // One of this agent's own table logs that a gateway offered before the agent could accept it
  // (Context::receives). Once the agent can, it sends another Follow to get the offer again.
  std::optional<LogId> unsettled_;
  // Tracks the table changes that a gateway has offered. When all of them have arrived, the agent
  // reports `caught_up`.
  struct CatchUp {
    std::map<LogId, IntervalSet> awaited;
    bool answered = false;  // `awaited` is complete
  };
  std::map<NodeId, CatchUp> catch_ups_;  // by gateway
  // The log entries with table changes that each gateway has listed so far in its answer to our
  // Follow. An answer may span several messages.
  std::map<NodeId, std::map<LogId, IntervalSet>> listed_;
  Duration period_{};
};

}  // namespace dunlin::replication
