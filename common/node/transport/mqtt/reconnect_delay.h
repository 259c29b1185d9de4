#pragma once

#include <algorithm>

#include "common/base/random.h"
#include "common/base/time/backoff.h"
#include "common/base/time/time.h"

namespace dunlin {

// Exponential backoff with full jitter (Brooker, AWS Architecture Blog, 2015). Each delay is random
// in [0, cap), and the cap doubles from 1 s up to 20 s. So the nodes of a fleet that lost its
// broker reconnect at different times, but soon. When a broker refuses us, the cap grows to 5 min,
// because a handshake costs both sides more than an unanswered port. A connection that lasted 30 s
// resets the cap.
class ReconnectDelay {
 public:
  explicit ReconnectDelay(std::uint64_t seed) : random_(seed) {}

  // Returns the delay before the next attempt. `held` is how long the last connection lasted; zero
  // for a failed attempt. `refused`: the broker answered but refused us, or we do not trust it.
  Duration next(Duration held, bool refused = false) {
    const Duration cap_max = refused ? kCapWhenRefused : kCapWhenAway;
    cap_ = held >= kHeldLongEnough ? kCapMin : std::min(cap_, cap_max);
    const Duration delay(
        static_cast<Duration::rep>(random_.below(static_cast<std::uint64_t>(cap_.count()))));
    cap_ = Backoff{kCapMin, cap_max}.after(cap_);
    return delay;
  }

 private:
  static constexpr Duration kCapMin = std::chrono::seconds(1);
  static constexpr Duration kCapWhenAway = std::chrono::seconds(20);
  static constexpr Duration kCapWhenRefused = std::chrono::minutes(5);
  static constexpr Duration kHeldLongEnough = std::chrono::seconds(30);

  Random random_;
  Duration cap_ = kCapMin;
};

}  // namespace dunlin
