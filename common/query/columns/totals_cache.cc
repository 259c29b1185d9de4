#include "common/query/columns/totals_cache.h"

#include <algorithm>
#include <utility>

#include "common/base/request_budget.h"
#include "common/series/shared_for_file.h"

namespace dunlin::query {

std::shared_ptr<TotalsCache> TotalsCache::of(storage::Connection& db) {
  return series::shared_for_file<TotalsCache>(sqlite3_db_filename(db.raw(), "main"));
}

// Returns the entry with a key, or else the one that it should replace.
TotalsCache::Entry& TotalsCache::place_of(Key key) {
  constexpr std::size_t kProbesMax = 16;
  const auto at = [&](std::size_t probe) -> Entry& {
    return entries_[(static_cast<std::size_t>(key.hash) + probe) & (entries_.size() - 1)];
  };
  for (std::size_t probe = 0; probe < kProbesMax; ++probe) {
    if (at(probe).key == key || at(probe).key == Key()) return at(probe);
  }
  return at(added_ % kProbesMax);
}

std::optional<ChunkTotals> TotalsCache::find(Key key) {
  const std::lock_guard lock(mutex_);
  if (entries_.empty()) return std::nullopt;
  const Entry& found = place_of(key);
  return found.key == key ? std::optional(found.totals) : std::nullopt;
}

void TotalsCache::add(Key key, const ChunkTotals& totals) {
  static_assert(kEntriesMax * sizeof(Entry) <= 6 << 20);
  const std::lock_guard lock(mutex_);
  if (2 * added_ >= entries_.size() && entries_.size() < kEntriesMax) {
    const RequestBudget::Scope nobody(nullptr);
    std::vector<Entry> larger(std::max<std::size_t>(256, 2 * entries_.size()));
    for (const Entry& each : std::exchange(entries_, std::move(larger))) {
      if (each.key != Key()) place_of(each.key) = each;
    }
  }
  place_of(key) = {key, totals};
  added_ += 1;
}

}  // namespace dunlin::query
