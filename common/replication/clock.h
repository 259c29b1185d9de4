#pragma once

#include <optional>

#include "common/base/time.h"
#include "common/log/entry.h"

namespace dunlin::replication {

// The time as a node knows it: UTC and the hybrid logical clock.
//
// A node is synchronised while its own clock is (Moment::synchronised), or once a gateway has told
// it the time. Stamps of peers advance the logical clock to at most kAheadMax beyond UTC, so that
// one wrong clock does not spoil the fleet. Without UTC they do not advance it. The logical clock
// never goes back.
class Clock {
 public:
  static constexpr Duration kAheadMax = std::chrono::seconds(60);

  // Makes all later stamps greater than `last`.
  void start(Hlc last) { hlc_ = std::max(hlc_, last); }

  // Returns the best known UTC, or nothing if the node is not synchronised.
  std::optional<UtcMicros> utc(const Moment& now) const;
  // Returns the possible error of utc().
  Duration uncertainty(const Moment& now) const;
  // Notes that UTC was `utc` at the monotonic time `mono`. Used only while the node's own clock is
  // not synchronised.
  void learn(Instant mono, UtcMicros utc, Duration uncertainty);

  // Returns the stamp for a new entry, which is greater than all stamps before.
  Hlc next(const Moment& now);
  // Returns the greatest stamp that this node gave or heard.
  Hlc last() const { return hlc_; }
  // Takes a peer's stamp into account.
  void heard(const Moment& now, Hlc stamp);

 private:
  struct Told {
    Duration ahead{};  // UTC minus monotonic time
    Duration uncertainty{};
  };
  std::optional<Told> told_;
  Hlc hlc_;
};

}  // namespace dunlin::replication
