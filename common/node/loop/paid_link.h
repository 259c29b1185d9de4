#pragma once

#include <atomic>

#include "common/node/loop/core.h"

namespace dunlin::node {

// Counts the bytes on an agent's link for the replica, and opens and closes the link as a paced
// replica decides (docs/internals/links.md). Needs the turn.
class PaidLink {
 public:
  explicit PaidLink(Core& core) : core_(core) {}

  // Notes a message in either direction, for a transport that cannot count. Thread-safe.
  void estimate(std::string_view topic, ByteView payload);
  // Tells the replica what has crossed the link.
  void count();
  void count_if_due(Instant now) {
    if (now >= count_at_) count();
  }
  // Passes the replica's decisions on to the transport and to the status.
  void steer();
  void order(const Moment& now, replication::LinkOrder order);

 private:
  Core& core_;
  std::atomic<std::uint64_t> estimated_bytes_{0};
  replication::LinkMode mode_ = replication::LinkMode::open;  // as the transport knows it
  replication::LinkTrouble trouble_;
  replication::LinkUsed used_;
  Instant count_at_{};
};

}  // namespace dunlin::node
