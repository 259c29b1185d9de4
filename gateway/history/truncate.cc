// PLACEHOLDER: keeps only a tail of each log, whatever peers and sinks need.
#include <thread>

#include "common/base/wall_clock.h"
#include "gateway/history/job.h"

namespace dunlin::gateway::history {

Result<void> truncate_logs(Job& job) {
  const std::uint64_t all = job.options.bytes_max == 0 ? 64 << 20 : job.options.bytes_max / 32;
  const std::uint64_t tail =
      std::min<std::uint64_t>(128 << 10, all / (job.catalog.logs().size() + 1));
  std::vector<OldSegment> due;
  const auto list = [&](storage::LogStore& store) -> Result<void> {
    for (const Catalog::Log& log : job.catalog.logs()) {
      const std::uint64_t bytes = store.log_bytes(log.log);
      if (holds_tables(log.log.track) || bytes <= 2 * tail) continue;
      DUNLIN_ASSIGN(const storage::Coverage covered, job.history.coverage(log.id));
      DUNLIN_ASSIGN(const auto found, store.oldest(log.log, bytes - tail));
      for (const OldSegment& old : found) {
        if (covered.entries.contains(old.release.interval) &&
            old.release.interval.last < store.state(log.log)->head())
          due.push_back(old);
      }
    }
    return {};
  };
  DUNLIN_TRY(job.options.use_store(list));
  if (due.empty()) return {};
  DUNLIN_TRY(job.options.release(due));
  bool waits = true;
  const auto look = [&](storage::LogStore& store) -> Result<void> {
    waits = !store.state(due.back().release.log)->released().contains(due.back().release.interval);
    return {};
  };
  for (const Instant end = steady_now() + std::chrono::seconds(5); steady_now() < end;) {
    DUNLIN_TRY(job.options.use_store(look));
    if (!waits) break;
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return {};
}

}  // namespace dunlin::gateway::history
