#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/replication/io.h"
#include "common/replication/messages.h"

namespace dunlin::replication {

// Decides when to seal own logs of former epochs: a minute after the last news of the log from a
// gateway. By then its branches are settled. The time doubles after each Seal of a log. So two
// machines with one key do not seal each other's logs for ever.
class SealSchedule {
 public:
  // Notes the head that a gateway reports for an own log of a former epoch.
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
