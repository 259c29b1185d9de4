#pragma once

#include "common/base/time/wall_clock.h"
#include "gateway/history/compactor.h"

namespace dunlin::test {

// Opens a compactor that uses the store on the calling thread.
inline Result<gateway::history::Compactor> open_compactor(storage::LogStore& store,
                                                          gateway::history::Options options = {}) {
  if (!options.use_store) options.use_store = [&store](const auto& task) { return task(store); };
  options.release = [&store](const std::vector<OldSegment>& segments) -> Result<void> {
    Changes changes;
    for (const OldSegment& old : segments) changes.releases.push_back(old.release);
    DUNLIN_TRY(store.commit(changes));
    return {};
  };
  return gateway::history::Compactor::open(store.options().path, std::move(options));
}

// Compacts and merges as a gateway does after its logs have gone quiet.
inline Result<void> compact_all(storage::LogStore& store, gateway::history::Options options = {}) {
  DUNLIN_ASSIGN(gateway::history::Compactor compactor, open_compactor(store, std::move(options)));
  return compactor.compact_all(utc_now());
}

// Compacts, and then replaces all readings up to the end of a millisecond with rollups.
inline Result<void> roll_up_until(storage::LogStore& store, UtcMicros time = kLatestUtc,
                                  const gateway::history::Options& options = {}) {
  using namespace gateway::history;
  DUNLIN_TRY(compact_all(store, options));
  DUNLIN_ASSIGN(Compactor compactor, open_compactor(store, options));
  constexpr Duration kAge = std::chrono::milliseconds(16);
  DUNLIN_TRY(
      store.pass(Duration(std::max<UtcMicros>(time - utc_now(), 0)) + std::chrono::hours(1), {}));
  compactor.set_retention({[kAge](auto&&...) { return Keep{.raw = kAge, .strict = true}; }, kAge});
  return compactor.compact_all(time + 1 + kAge.count());
}

}  // namespace dunlin::test
