#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>

#include "common/base/time.h"

namespace dunlin::replication {

// Everything that a replica schedules for itself.
enum class Timer : std::uint8_t {
  own_log,       // Origin: pending readings, a write or its retry
  push_timeout,  // Uplink: a pushed segment leaves the send window although nobody confirmed it
  probe,         // Uplink: the next Vector while entries have not arrived at a gateway
  idle,          // Uplink: the next Vector in any case
  repair,        // BranchRepair: a gateway did not answer
  ack,           // Receiver: the next signature for an origin
  fetch,         // Fetcher: the next Fetch, or the timeout of one
  follow,        // Subscriber: the next Follow
  forward,       // Forwarder: another gateway did not forward a segment in time
  stall,         // Forwarder: the next check whether this gateway was held up
  digest,        // AntiEntropy: the next Digest or answer
  authority,     // AuthorityRelay: the next copy of the authority's log
  last_seen,     // Replica: the next write of when peers were last heard
  seal,          // SealSchedule: the next Seal of a former log
  ask_time,      // TimeSync: the next question for the time
  announce,      // TimeSync: the next Hello, because the clock changed or a gateway came
  count
};

// The deadline of each timer; no deadline means that the timer is stopped.
class Timers {
 public:
  std::optional<Instant>& operator[](Timer timer) {
    return deadlines_[static_cast<std::size_t>(timer)];
  }
  // Sets the timer to `at`, unless it is already set to an earlier time.
  void pull_forward(Timer timer, Instant at) {
    std::optional<Instant>& deadline = (*this)[timer];
    deadline = std::min(deadline.value_or(at), at);
  }
  bool due(Timer timer, Instant now) const {
    const std::optional<Instant>& deadline = deadlines_[static_cast<std::size_t>(timer)];
    return deadline && *deadline <= now;
  }
  // Returns the earliest deadline.
  std::optional<Instant> next() const {
    std::optional<Instant> next;
    for (const std::optional<Instant>& deadline : deadlines_) {
      if (deadline) next = std::min(next.value_or(*deadline), *deadline);
    }
    return next;
  }

 private:
  std::array<std::optional<Instant>, static_cast<std::size_t>(Timer::count)> deadlines_{};
};

}  // namespace dunlin::replication
