#pragma once

#include <map>

#include "common/core/replication/receiver.h"

namespace dunlin::replication {

// Keeps the log of the fleet's certificate authority in a retained MQTT message in each cell (group
// of nodes), so that a new node receives the whole log. Any gateway may publish the log, because
// the authority has signed it. A gateway does so some seconds after connecting, and whenever the
// broker's copy is missing or differs from its own.
class AuthorityRelay {
 public:
  // Set `publishes` on a gateway. Agents only receive the certificate authority's log.
  AuthorityRelay(Context& context, Receiver& receiver, bool publishes)
      : c_(context), receiver_(receiver), publishes_(publishes) {}

  // Handles the copy of the certificate authority's log that the broker has retained. `topic_node`
  // is the node id in the MQTT topic, which must be the authority's.
  Result<void> on_segments(const Moment& now, const NodeId& topic_node, const Segments& segments);
  void on_link_up(const Moment& now) { publish_soon(now); }
  void on_link_down() {
    c_.timers[Timer::authority].reset();
    reads_.clear();
  }
  void publish_soon(const Moment& now);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const ReadFinished& finished);
  void on_deadline();

 private:
  Context& c_;
  Receiver& receiver_;
  const bool publishes_;
  std::map<Token, LogId> reads_;  // pending storage reads of the authority's log
  std::vector<std::shared_ptr<const Bytes>> read_;
};

}  // namespace dunlin::replication
