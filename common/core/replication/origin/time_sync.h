#pragma once

#include <optional>
#include <set>

#include "common/core/replication/context.h"

namespace dunlin::replication {

// Queries gateways for the time unless NTP keeps this node's clock, and answers such
// queries. Also decides when a clock change requires a new Hello.
//
// A reply is signed and carries the query's id. Its uncertainty is half the round-trip time.
class TimeSync {
 public:
  explicit TimeSync(Context& context) : c_(context) {}

  // Handles a gateway that came online. Set `newcomer` if it connected after we last announced our
  // time; we then announce the time again.
  void on_gateway_up(const Moment& now, bool newcomer);
  void on_link_down() { c_.timers[Timer::announce].reset(); }

  Result<void> on_query(const Moment& now, const NodeId& asker, const TimeQuery& query);
  // `key` is the gateway's public key.
  Result<void> on_reply(const Moment& now, const NodeId& gateway, const TimeReply& reply,
                        const LaterFields& later, ByteView key);

  // Notes the time in a peer's Hello. A Hello that was slow looks like one of a clock that is
  // behind, so a gateway then asks the peer for its time.
  void on_hello(const Moment& now, const Hello& hello, PeerRecord& peer);
  // Takes the answer to such a question. `key` is the peer's public key.
  Result<void> on_clock_reply(const Moment& now, const NodeId& peer, const TimeReply& reply,
                              const LaterFields& later, ByteView key);

  // Asks a gateway for the time if that is due. Returns whether the caller should announce this
  // node's time again (in a Hello message). Call it after each step.
  bool tick(const Moment& now);
  // Records that this node has just announced its time to its peers.
  void announced(const Moment& now);
  // Schedules a Hello for a peer that has asked. Requests in quick succession share one.
  void announce_soon(const Moment& now);

 private:
  struct Asked {
    std::uint64_t request = 0;
    Instant at;
  };
  struct Announced {
    bool synchronised = false;
    Duration ahead{};  // UTC minus monotonic time
    Instant at;
  };

  bool follows(const Moment& now) const;
  void ask(const Moment& now);
  void ask_soon(const Moment& now);
  void check_clocks(const Moment& now);

  Context& c_;
  std::optional<Asked> asked_;  // the question that `asked_last_` has not answered
  NodeId asked_last_;
  Instant ask_at_{};
  Duration ask_after_{};  // the back-off; 0 after an answer
  std::size_t unconfirmed_answers_ = 0;
  Duration anchor_offset_{};  // of the last Moment
  std::optional<Announced> announced_;
  Instant answers_since_{};
  std::set<NodeId> answered_;  // nodes to which we have told the time in the current second
};

}  // namespace dunlin::replication
