#pragma once

#include "common/base/time/time.h"
#include "common/core/log/entry.h"

namespace dunlin::replication {

// The hybrid logical clock (HLC) that timestamps entries.
//
// It follows the node's clock while that is plausible, and never goes back. Peers' timestamps
// advance it to at most kAheadMax beyond the node's clock, so that one wrong device cannot affect
// the stamps of the whole fleet.
class Clock {
 public:
  static constexpr Duration kAheadMax = std::chrono::seconds(60);

  // Ensures that all future timestamps are greater than `last`.
  void start(Hlc last) { hlc_ = std::max(hlc_, last); }

  // Returns a strictly increasing timestamp for a new entry.
  Hlc next(const Moment& now);
  // Returns the logical clock's current value without advancing it.
  Hlc last() const { return hlc_; }
  // Advances the logical clock to a peer's timestamp, but at most kAheadMax beyond our own UTC.
  void heard(const Moment& now, Hlc stamp);

 private:
  Hlc hlc_;
};

}  // namespace dunlin::replication
