#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time/time.h"
#include "common/core/replication/timers.h"

namespace dunlin::replication {

// Decides when a gateway signs an Ack. One Ack covers many commits, because signing takes a third
// of a millisecond and verifying takes four times as long. The Ack is due one second after the
// first unacknowledged commit, or as soon as kBytes are unacknowledged.
class AckSchedule {
 public:
  static constexpr Duration kDelay = std::chrono::seconds(1);
  static constexpr std::size_t kBytes = 512 * 1024;

  explicit AckSchedule(Timers& timers) : timers_(timers) {}

  // Schedules an Ack to the node `origin`. `bytes` is the size of its newly committed segments, or
  // 0 if the node merely requested an Ack.
  void durable(const NodeId& origin, std::size_t bytes, Instant now, Duration delay = kDelay);
  std::vector<NodeId> take_due(Instant now);

 private:
  struct Due {
    Instant at;
    std::size_t bytes = 0;
  };
  std::map<NodeId, Due> due_;
  Timers& timers_;
};

}  // namespace dunlin::replication
