#include "common/core/replication/origin/clock.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

Hlc stamp_of(UtcMicros utc) {
  return Hlc::of(static_cast<std::uint64_t>(std::clamp<UtcMicros>(utc, 0, kLatestUtc) / 1000), 0);
}

}  // namespace

Hlc Clock::next(const Moment& now) {
  hlc_.value += 1;
  if (now.plausible()) hlc_ = std::max(hlc_, stamp_of(now.utc));
  return hlc_;
}

void Clock::heard(const Moment& now, Hlc stamp) {
  if (now.plausible())
    hlc_ = std::max(hlc_, std::min(stamp, stamp_of(now.utc + kAheadMax.count())));
}

}  // namespace dunlin::replication
