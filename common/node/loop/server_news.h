#pragma once

#include <mutex>
#include <optional>
#include <string>

#include "common/base/time/token_bucket.h"
#include "common/node/loop/core.h"
#include "common/node/loop/outbound.h"

namespace dunlin::node {

// Keeps a node's list of servers current through the broker (docs/internals/servers.md).
class ServerNews {
 public:
  ServerNews(Core& core, Outbound& outbound);

  // Returns the topic with the list; "" in a fleet without a server. Thread-safe.
  const std::string& topic() const { return topic_; }
  // Takes a message of that topic. Thread-safe.
  void on_message(ByteView payload);
  // Makes a gateway retain its list in all of its cells. Needs the turn.
  void publish();

 private:
  void read_heard(const Moment& now);

  Core& core_;
  Outbound& outbound_;
  std::optional<KnownServers> servers_;
  std::string topic_;
  TokenBucket corrections_{1, 5};  // bounds the answers to outdated lists
  std::mutex mutex_;
  std::optional<std::string> heard_;  // waits for read_heard(); guarded by mutex_
};

}  // namespace dunlin::node
