#pragma once

#include <algorithm>
#include <chrono>

namespace dunlin {

// Decides when to reset a machine whose supervised program does not become ready. The program gets
// 30 minutes (kGiveUp), or up to 6 hours (kMost) if it keeps reporting progress.
class ReadyTimeout {
 public:
  using Time = std::chrono::steady_clock::time_point;
  static constexpr std::chrono::minutes kGiveUp{30};
  // The longest wait is enough to recover a large, damaged database on a slow SD card.
  static constexpr std::chrono::hours kMost{6};

  explicit ReadyTimeout(Time now) { is_down(now); }
  // Starts the time limit. Further calls before is_ready() change nothing.
  void is_down(Time now) {
    if (end_ != Time::max()) return;
    end_ = now + kGiveUp;
    last_ = now + kMost;
  }
  void is_ready() { end_ = Time::max(); }
  // Notes that the program makes progress, and will be ready or report again before `until`.
  void gets_on(Time until) {
    if (end_ != Time::max()) end_ = std::max(end_, std::min(until, last_));
  }
  bool lasts(Time now) const { return now < end_; }

 private:
  Time end_ = Time::max();  // the deadline; max() while the program is ready
  Time last_{};
};

}  // namespace dunlin
