#pragma once

#include <optional>

#include "common/base/time/time.h"

namespace dunlin {

// One reading of the kernel's clocks.
struct SystemClock {
  Instant mono;
  Duration uptime{};  // the time since the boot, suspends included
  UtcMicros utc = 0;
  bool ntp = false;       // the kernel says that NTP keeps `utc`
  bool hardware = false;  // a hardware clock with a battery agrees with `utc`
};

// A gateway's answer to a question for the time.
struct GatewayTime {
  Instant mono;
  UtcMicros utc = 0;  // at `mono`
  Duration uncertainty{};
  bool confirmed = false;
};

// Decides what time it is on a node, during one boot. Deterministic, and not thread-safe.
//
// A board without a clock battery goes on with its last saved time, so no clock is trusted at
// first. A confirmed clock beats an unconfirmed one. Of two unconfirmed clocks the later wins,
// because a stale clock is behind. "Time" in docs/internals/replication.md has the rules.
class NodeClock {
 public:
  // A gateway waits this long after the boot for a confirmation, and then uses its own clock.
  static constexpr Duration kGatewayWait = std::chrono::hours(12);
  // With a working network, NTP answers this soon after the boot.
  static constexpr Duration kNtpWait = std::chrono::minutes(1);
  // The system clock has stepped if it moves this far against the uptime.
  static constexpr Duration kStepMin = std::chrono::milliseconds(100);
  // A step of this size confirms the clock. Smaller ones may only make up for drift.
  static constexpr Duration kSetMin = std::chrono::seconds(5);
  // After the anchor, an unconfirmed gateway moves the clock by at most this much.
  static constexpr Duration kDriftMax = std::chrono::minutes(1);
  // An unconfirmed clock that is this far ahead of another one has a garbled date.
  static constexpr Duration kLeadMax = std::chrono::years(5);

  // What a later process of the same boot needs to go on.
  struct State {
    UtcMicros first_boot_time = 0;  // provisional times minus the uptime
    UtcMicros boot_time = 0;        // the system clock minus the uptime
    Duration offset{};              // the node's clock minus the system clock
    ClockSource source = ClockSource::none;
    bool operator==(const State&) const = default;
  };

  explicit NodeClock(std::optional<State> state = {}) : state_(state) {}

  // Makes the clock rely on a hardware clock, or else end its wait after kGatewayWait.
  void serve_as_gateway() { gateway_ = true; }
  // Lets an unconfirmed clock go on from `logged`, where the node's log ends, if that is later.
  // Some systems save their time only once an hour. Call it before the boot's first reading.
  void go_on_after(const SystemClock& system, UtcMicros logged);
  // Returns the node's time. Notices steps of the system clock, so call it regularly.
  Moment read(const SystemClock& system);
  // Takes a gateway's time, if that is better than the node's.
  void tell(const SystemClock& system, const GatewayTime& told);
  // Is empty before the first reading.
  const std::optional<State>& state() const { return state_; }

 private:
  std::optional<State> state_;
  std::optional<Duration> told_uncertainty_;  // while the time comes from a gateway
  bool gateway_ = false;
};

}  // namespace dunlin
