#pragma once

#include <optional>

#include "common/base/time.h"
#include "common/core/log/entry.h"

namespace dunlin::replication {

// Provides a node's estimate of UTC, and the hybrid logical clock (HLC) that timestamps entries.
//
// UTC is known if the system clock is set (Moment::synchronised) or a gateway has supplied the
// time. The HLC never goes back. Peers' timestamps advance it only while UTC is known, and to at
// most UTC + kAheadMax, so that one wrong clock cannot affect the whole fleet.
class Clock {
 public:
  static constexpr Duration kAheadMax = std::chrono::seconds(60);

  // Ensures that all future timestamps are greater than `last`.
  void start(Hlc last) { hlc_ = std::max(hlc_, last); }

  // Returns the best known UTC, or nothing if the node is not synchronised.
  std::optional<UtcMicros> utc(const Moment& now) const;
  // Returns how far the estimate from utc() may be from the true time.
  Duration uncertainty(const Moment& now) const;
  // Notes that UTC was `utc` at the monotonic time `mono`. Used only while the node's own clock is
  // not synchronised.
  void learn(Instant mono, UtcMicros utc, Duration uncertainty);

  // Returns a strictly increasing timestamp for a new entry.
  Hlc next(const Moment& now);
  // Returns the logical clock's current value without advancing it.
  Hlc last() const { return hlc_; }
  // Advances the logical clock to a peer's timestamp, but at most kAheadMax beyond our own UTC.
  void heard(const Moment& now, Hlc stamp);

 private:
  struct Reported {
    Duration ahead{};  // UTC minus monotonic time
    Duration uncertainty{};
  };
  std::optional<Reported> reported_;
  Hlc hlc_;
};

}  // namespace dunlin::replication
