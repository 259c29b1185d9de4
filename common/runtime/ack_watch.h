#pragma once

#include <optional>
#include <string>

#include "common/runtime/node_view.h"

namespace dunlin::runtime {

// Warns when an agent has a broker but no gateway acknowledges its readings. The gateway may be in
// another cell, or the broker may drop the agent's messages. Logs a warning after 5 minutes, then
// at intervals that double up to a day. For one thread.
class AckWatch {
 public:
  // Call it about once a minute.
  void look(const NodeReport& report);
  // Returns the current warning, or "" while gateways acknowledge.
  const std::string& warning() const { return warning_; }

 private:
  // When the wait began: at the last acknowledgement, or at the first unacknowledged reading.
  std::optional<Instant> since_;
  std::uint64_t acked_ = 0;
  Duration silence_{0};  // until the next warning
  std::string warning_;
};

}  // namespace dunlin::runtime
