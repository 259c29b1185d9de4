#pragma once

#include <optional>
#include <string>

#include "common/node/node_view.h"

namespace dunlin::daemon {

// Warns when an agent is connected to a broker but no gateway acknowledges its readings, for
// example because the broker drops its messages. Logs a warning after 5 minutes, then at intervals
// that double up to a day. Not thread-safe.
class AckWatch {
 public:
  // Checks `report` for overdue acknowledgements. Call it about once a minute.
  void check(const node::NodeReport& report);
  // Returns the current warning, or "" if no acknowledgement is overdue.
  const std::string& warning() const { return warning_; }
  // Returns that warning for the node's status.
  std::vector<Problem> problems() const;

 private:
  // When the wait began: at the last acknowledgement, or at the first unacknowledged reading.
  std::optional<Instant> since_;
  std::uint64_t acked_ = 0;
  Duration silence_{0};  // interval until the next warning
  std::string warning_;
};

}  // namespace dunlin::daemon
