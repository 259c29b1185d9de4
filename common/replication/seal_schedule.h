#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/replication/io.h"
#include "common/replication/messages.h"

namespace dunlin::replication {

// Decides when this node writes a Seal, which declares the end of one of its logs of a former
// epoch. The Seal is due a minute after a gateway last reported a new head, which leaves time to
// resolve forks. The delay doubles after each Seal of the same log. This back-off slows down two
// cloned machines that keep sealing each other's logs.
class SealSchedule {
 public:
  // Schedules a Seal at the head that a gateway reports for one of our logs of an earlier epoch.
  void heard(const Moment& now, const Vector::Item& item);
  // Cancels the planned Seal of a log, because a gateway has another branch of it.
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
