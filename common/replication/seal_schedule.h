#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/replication/io.h"
#include "common/replication/messages.h"

namespace dunlin::replication {

// Decides when this node writes a Seal, which declares the end of a log that it no longer writes.
// The Seal is due a minute after a gateway last reported a new last entry, which leaves time to
// resolve forks. The delay doubles after each Seal of the same log. This back-off slows down two
// cloned machines that keep sealing each other's logs.
class SealSchedule {
 public:
  // Schedules closing one of our old logs at the last entry that a gateway reports for it.
  void heard(const Moment& now, const Vector::Item& item);
  // Cancels the planned Seal (end marker) of a log, because a gateway's copy conflicts with ours.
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
