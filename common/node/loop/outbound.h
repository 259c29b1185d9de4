#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string>

#include "common/node/loop/core.h"
#include "common/node/loop/paid_link.h"

namespace dunlin::node {

// Publishes a node's messages, and paces the backlog that peers have asked for. Needs the turn.
class Outbound {
 public:
  Outbound(Core& core, PaidLink& link) : core_(core), link_(link) {}

  void send(const replication::Send& send);
  // Publishes a retained message, and repeats that while the transport has no room.
  void retain(const std::string& topic, Bytes payload);
  void leave_backbone();

  // To avoid delaying live messages, reads for backlog run one at a time, and only while the send
  // queue is short. On overflow the oldest read is dropped, and the peer retries.
  void queue_bulk_read(const replication::Read& read);
  void on_read_finished(replication::Token token) {
    if (token == bulk_reading_) bulk_reading_.reset();
  }

  // The loop calls these two in each round.
  void send_retained();
  void read_bulk();
  Instant next_wake(Instant now) const;

 private:
  Core& core_;
  PaidLink& link_;
  std::map<std::string, Bytes> unsent_;  // retained messages that wait for the transport, by topic
  std::deque<replication::Read> bulk_reads_;
  std::optional<replication::Token> bulk_reading_;  // the read in progress
};

}  // namespace dunlin::node
