#pragma once

#include <algorithm>
#include <cstdint>

#include "common/base/time/time.h"

namespace dunlin {

// A token bucket for rate limiting. Starts full, holds at most `burst` tokens and refills at the
// rate `per_second`. Both parameters must be below 2^32.
class TokenBucket {
 public:
  TokenBucket(std::int64_t per_second, std::int64_t burst)
      : per_second_(per_second), burst_(burst), left_(burst * kScale) {}

  // Consumes `cost` tokens; returns false if there are too few. A cost above `burst` requires a
  // full bucket and makes the balance negative.
  bool take(Instant now, std::int64_t cost = 1) {
    if (now > last_) {
      // Cap the elapsed time to avoid overflow. An hour is enough to refill any of our buckets.
      const Duration passed = std::min<Duration>(now - last_, std::chrono::hours(1));
      left_ = std::min(burst_ * kScale, left_ + per_second_ * passed.count());
      last_ = now;
    }
    if (left_ < std::min(cost, burst_) * kScale) return false;
    left_ -= cost * kScale;
    return true;
  }

  // Consumes tokens even if there are too few. The balance never drops below -burst.
  void charge(std::int64_t cost) { left_ = std::max(left_ - cost * kScale, -burst_ * kScale); }

 private:
  static constexpr std::int64_t kScale =
      1'000'000;  // left_ counts millionths of a token, so no flow is lost to rounding
  std::int64_t per_second_, burst_, left_;
  Instant last_{};
};

}  // namespace dunlin
