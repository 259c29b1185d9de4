#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "common/storage/sqlite.h"

namespace dunlin::query {

// The numbers of one field in a whole chunk, exactly as SQL has them in its rows.
struct ChunkTotals {
  double min = 0, max = 0, sum = 0;
  std::uint32_t count = 0;  // 0 if the field is NULL in all rows
  bool integers = false;    // as in ExactHours; the sum then lies below 2^53
};

// Remembers ChunkTotals for all readers of one file. Thread-safe.
//
// Nothing invalidates an entry, so its key must cover all that the totals depend on. The cache
// grows with its use up to 6 MiB, which no request pays for. New entries then replace arbitrary
// ones, so that a scan of more chunks than fit still finds some.
class TotalsCache {
 public:
  static constexpr std::size_t kEntriesMax = std::size_t{1} << 17;

  // Returns the cache of a connection's file. It lives while anybody holds it.
  static std::shared_ptr<TotalsCache> of(storage::Connection& db);

  struct Key {
    std::int64_t chunk = 0;  // its id, which is never 0
    std::uint64_t hash = 0;  // of all else; its bits must be evenly spread
    bool operator==(const Key&) const = default;
  };
  std::optional<ChunkTotals> find(Key key);
  void add(Key key, const ChunkTotals& totals);

 private:
  struct Entry {
    Key key;
    ChunkTotals totals;
  };
  Entry& place_of(Key key);

  std::mutex mutex_;
  std::vector<Entry> entries_;  // a hash table with open addressing
  std::size_t added_ = 0;
};

}  // namespace dunlin::query
