#include "common/core/replication/receive/ack_schedule.h"

#include <algorithm>

namespace dunlin::replication {

void AckSchedule::durable(const NodeId& origin, std::size_t bytes, Instant now, Duration delay) {
  Due& due = due_.try_emplace(origin, Due{now + delay}).first->second;
  due.at = std::min(due.at, now + delay);
  due.bytes += bytes;
  if (due.bytes >= kBytes) due.at = std::min(due.at, now);
  timers_.pull_forward(Timer::ack, due.at);
}

std::vector<NodeId> AckSchedule::take_due(Instant now) {
  std::vector<NodeId> origins;
  if (!timers_.due(Timer::ack, now)) return origins;
  timers_[Timer::ack].reset();
  for (auto it = due_.begin(); it != due_.end();) {
    if (it->second.at <= now) {
      origins.push_back(it->first);
      it = due_.erase(it);
    } else {
      timers_.pull_forward(Timer::ack, it->second.at);
      ++it;
    }
  }
  return origins;
}

}  // namespace dunlin::replication
