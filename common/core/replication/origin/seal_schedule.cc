#include "common/core/replication/origin/seal_schedule.h"

#include <algorithm>
#include <chrono>

#include "common/base/time/backoff.h"

namespace dunlin::replication {

namespace {

constexpr Duration kWait = std::chrono::minutes(1);
constexpr Duration kWaitMax = std::chrono::hours(24);
constexpr std::size_t kLogsMax = 64;

}  // namespace

void SealSchedule::heard(const Moment& now, const Vector::Item& item) {
  if (!logs_.contains(item.log) && logs_.size() >= kLogsMax) {
    // The schedule is full, so evict a log that is not waiting to be closed. This only resets the
    // back-off for closing that log again.
    const auto sealed =
        std::ranges::find_if(logs_, [](const auto& planned) { return !planned.second.due; });
    if (sealed == logs_.end()) return;  // we can schedule the log when a gateway next reports it
    logs_.erase(sealed);
  }
  Planned& planned = logs_.try_emplace(item.log, Planned{{}, {}, kWait}).first->second;
  // We close a log only after its end has stayed the same for a while. So restart the wait if the
  // gateway reports a later or a different last entry.
  const bool newer = item.head > planned.item.head ||
                     (item.head == planned.item.head && item.hash != planned.item.hash);
  if (!newer) return;
  planned.item = item;
  planned.due = now.mono + planned.wait;
}

void SealSchedule::forget(const LogId& log) {
  const auto planned = logs_.find(log);
  if (planned == logs_.end()) return;
  planned->second.item = {};
  planned->second.due.reset();
}

std::vector<Vector::Item> SealSchedule::take_due(const Moment& now) {
  std::vector<Vector::Item> due;
  for (auto& [log, planned] : logs_) {
    if (!planned.due || *planned.due > now.mono) continue;
    due.push_back(planned.item);
    planned.due.reset();
    planned.wait = Backoff{.max = kWaitMax}.after(planned.wait);
  }
  return due;
}

std::optional<Instant> SealSchedule::next_deadline() const {
  std::optional<Instant> next;
  for (const auto& [log, planned] : logs_) {
    if (planned.due) next = std::min(next.value_or(*planned.due), *planned.due);
  }
  return next;
}

}  // namespace dunlin::replication
