#pragma once

#include "common/base/time/backoff.h"

namespace dunlin::replication {

// An agent without a schedule reports this long after its last push or report.
inline constexpr Backoff kIdleReport{std::chrono::seconds(30), std::chrono::seconds(300)};

// Returns the usual distance of an agent's quiet pushes, after one more has come at `distance`.
constexpr Duration next_rhythm(Duration rhythm, Duration distance) {
  return std::max(distance, rhythm * 3 / 4);
}
// Returns how long after its last quiet push an agent reports.
constexpr Duration report_after(Duration rhythm) {
  return std::min(rhythm * 5 / 2, kIdleReport.max);
}

// Predicts an agent's next message from its earlier ones, by the rules above. So a link that hangs
// shows without any message for that purpose.
class Cadence {
 public:
  void pushed() { next_ = idle_ = kIdleReport.first; }
  // `distance` is the time since the previous push of the same log.
  void pushed_quietly(Duration distance) {
    rhythm_ = next_rhythm(rhythm_, distance);
    next_ = std::min(rhythm_ * 3 / 2, kIdleReport.max);
    idle_ = std::max(report_after(rhythm_), kIdleReport.first);
  }
  void reported() {
    next_ = idle_;
    idle_ = kIdleReport.after(idle_);
  }
  // Returns the silence after which the next message is overdue.
  Duration patience() const { return next_ + std::chrono::seconds(10); }

 private:
  Duration rhythm_{};
  Duration next_ = kIdleReport.max;
  Duration idle_ = kIdleReport.max;  // the pause after the next report
};

}  // namespace dunlin::replication
