#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>

#include "common/base/time/time.h"

namespace dunlin::replication {

// Everything that a replica schedules for itself.
enum class Timer : std::uint8_t {
  own_log,         // Origin: flush buffered readings, or start or retry a write
  push_timeout,    // Uplink: stop waiting for the confirmation of a sent segment
  probe,           // Uplink: ask gateways whether our latest entries have arrived
  idle,            // Uplink: send the periodic report of this node's logs
  repair,          // BranchRepair: stop waiting for a gateway's answer
  ack,             // Receiver: sign the next acknowledgement
  fetch,           // Fetcher: request missing entries, or give up on a request
  follow,          // Subscriber: renew the subscription
  offer,           // Replica: offer the unacknowledged entries of former keys
  forward,         // Forwarder: forward a segment that another gateway failed to forward
  stall,           // Forwarder: check whether this process was suspended
  digest,          // AntiEntropy: broadcast the hashes of our logs, or reply to a peer's hashes
  authority,       // AuthorityRelay: publish the certificate authority's log
  ask_authority,   // AuthorityRelay: fetch missing revocations
  save_presence,   // PresenceTracker: store what has changed
  check_presence,  // PresenceTracker: look for news for other gateways
  roster,          // PresenceTracker: send the next Roster
  ask_hello,       // HelloRequests: ask for the Hellos that we have missed
  seal,            // SealSchedule: declare the end of an old log
  ask_time,        // TimeSync: ask a gateway for the time
  announce,        // TimeSync: announce our time after a clock change or to a new gateway
  check_clocks,    // TimeSync: ask the peers whose clocks seem to be behind
  respond,         // Responder: go on with the backlog after a pause for its rate limit
  pace,            // Pacer: begin a round, connect or disconnect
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
