#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/core/replication/io.h"
#include "common/core/replication/messages.h"

namespace dunlin::replication {

// Decides when this node closes a log that it no longer writes, by recording its last entry (a
// Seal). The node waits until that entry has not changed for a minute, which leaves time to resolve
// forks.
//
// The wait doubles each time the same log is closed. This slows down two cloned machines that keep
// closing each other's logs.
class SealSchedule {
 public:
  // Schedules closing one of our old logs at the last entry that a gateway reports for it.
  void heard(const Moment& now, const Vector::Item& item);
  // Cancels the plan to close a log. Called when a gateway's copy of the log conflicts with ours.
  void forget(const LogId& log);
  std::vector<Vector::Item> take_due(const Moment& now);
  std::optional<Instant> next_deadline() const;

 private:
  struct Planned {
    Vector::Item item;
    std::optional<Instant> due;
    Duration wait{};
  };
  std::map<LogId, Planned> logs_;
};

}  // namespace dunlin::replication
