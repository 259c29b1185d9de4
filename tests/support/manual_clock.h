#pragma once

#include <atomic>

#include "common/base/time/wall_clock.h"

namespace dunlin::test {

// Stops steady_now() in this process while it lives, so that deadlines pass only with advance().
// A thread that sleeps sees the new time when it wakes up.
class ManualClock {
 public:
  ManualClock() {
    micros_ = steady_now().time_since_epoch().count();
    replace_steady_clock([] { return Instant(Duration(micros_.load())); });
  }
  ~ManualClock() { replace_steady_clock(nullptr); }
  ManualClock(const ManualClock&) = delete;
  ManualClock& operator=(const ManualClock&) = delete;

  void advance(Duration time) { micros_ += time.count(); }

 private:
  static inline std::atomic<Duration::rep> micros_;
};

}  // namespace dunlin::test
