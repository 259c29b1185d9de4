#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "common/base/time/token_bucket.h"
#include "common/node/control_channel.h"
#include "common/node/loop/core.h"
#include "common/node/mailbox.h"
#include "common/node/muted.h"
#include "common/node/read_ahead.h"
#include "common/node/topics.h"

namespace dunlin::node {

// Takes the messages of other nodes to the replica, live ones before backlog, and subscribes to
// their topics except those of senders that flood the node.
class Inbound {
 public:
  // `servers_topic` is a further subscription, or "". `ahead` is as in Node::start().
  Inbound(Core& core, const ControlChannel& control, std::string servers_topic,
          std::unique_ptr<Verifier> ahead);

  // These two functions are thread-safe.
  void on_message(std::string_view topic, const ParsedTopic& parsed, ByteView payload,
                  bool retained);
  std::vector<Transport::Subscription> all_subscriptions() const;

  // The remaining functions need the turn.

  // Reads the live messages that are due, and at most one with backlog.
  void read();
  Instant next_wake() const;
  void listen();  // renews the subscriptions
  void on_notice(const replication::Notice& notice);
  void forget_protocols();
  void add_to(NodeReport& report) const;

 private:
  using Task = Mailbox::Task;

  void read_live();
  void read_ahead(replication::Lane lane, replication::Received message);
  void read_message(const Moment& now, replication::Received message);
  void note_protocol(const replication::Received& message);
  void mute(const Muted::Writer& writer, const std::string& topic);

  Core& core_;
  const ControlChannel& control_channel_;
  const std::string servers_topic_;

  mutable std::mutex mutex_;         // guards the next group of members
  Mailbox mailbox_;                  // messages from other nodes
  Mailbox bulk_;                     // old data that we asked peers for; has the lowest priority
  Muted muted_;                      // senders that are ignored for flooding
  Instant live_at_{};                // when new readings last arrived from a peer
  TokenBucket lone_pushes_{20, 20};  // while it has tokens, each Continuation is read at once
  Instant gathers_until_{};          // until then, Continuations wait for each other
  Instant read_at_{};                // until then, `mailbox_` has only such messages
  std::uint64_t messages_dropped_ = 0;

  ReadAhead ahead_;            // messages taken out of the mailbox
  Instant bulk_at_{};          // backlog processing pauses until this time
  std::uint64_t refused_ = 0;  // refused messages and segments
  std::uint64_t mutes_ = 0;
  bool listens_narrowly_ = false;  // we subscribe to each peer separately, to omit muted ones
  bool listens_anew_ = false;      // the next read() must renew the subscriptions
  std::map<NodeId, Problem> other_protocols_;  // online peers of another major version
};

}  // namespace dunlin::node
