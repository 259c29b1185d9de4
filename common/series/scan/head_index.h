#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <set>

#include "common/series/selector.h"
#include "common/storage/sqlite.h"

namespace dunlin::series {

class HeadCache;

// Lists the tagged series in the head of each log of a gateway, so that a query can skip the other
// logs (docs/internals/history.md, "The index of the head"). It lives only in memory.
//
// The index may list series that the head no longer has, but it misses none. So it can spare a scan
// work, but cannot answer a question. Copies are cheap, and may go to other threads.
class HeadIndex {
 public:
  static constexpr std::size_t kSeriesMax = 256;      // of one log
  static constexpr std::size_t kBytesMax = 16 << 20;  // of all logs

  struct Log {
    NodeId node;
    // False if a bound or an unreadable segment has ended the list. The log may have any series.
    bool complete = true;
    // The id of the definition, and the written tags as JSON. Sorted.
    std::vector<std::pair<std::uint64_t, std::string>> series = {};
    std::vector<std::int64_t> tag_keys = {};  // a hash of each tag with its value; sorted
    bool operator==(const Log&) const = default;
  };

  // The next two functions need a read transaction that began after the last change of this
  // index. Their errors are those of SQLite, after which the index is still usable.

  // Adds the segments that have arrived. Returns false if they have more than `bytes_max`, or if
  // the index is stale because definitions have changed or entries have returned to the head. Then
  // drop this copy.
  Result<bool> catch_up(storage::Connection& db, std::size_t bytes_max = SIZE_MAX);
  // Reads the heads of the next few logs anew, which drops the series that have left them. Also
  // sweeps the cache.
  Result<void> prune(storage::Connection& db);

  // Takes a row id. Returns null if the log's head has no definition with tags. The result is valid
  // until this copy changes.
  const Log* find(std::int64_t log) const;
  // Adds the nodes whose heads may match. The condition must not list the empty value. Returns
  // false, and stops, once `out` has more than `most`.
  bool add_authors(const TagCondition& condition, std::size_t most, std::set<NodeId>& out) const;
  // All copies share this cache, so it is dropped with them. Null before the first catch_up().
  const std::shared_ptr<HeadCache>& cache() const { return cache_; }

 private:
  using Logs = std::map<std::int64_t, std::shared_ptr<const Log>>;
  // The part that copies share.
  struct Settled {
    Logs logs;
    std::vector<std::pair<std::int64_t, const Log*>> by_tag;  // sorted
  };
  class TagReader;

  Result<std::optional<Log>> with_segment(TagReader& reader, const storage::Statement& row,
                                          const Log* known) const;
  void set(std::int64_t id, Log log);
  void settle();

  std::shared_ptr<const Settled> settled_ = std::make_shared<Settled>();
  Logs changed_;  // these override the settled ones
  std::size_t bytes_ = 0;
  std::optional<std::uint64_t> redefined_;  // see storage::note_redefined()
  std::int64_t last_segment_ = 0, last_pruned_ = 0;
  std::shared_ptr<HeadCache> cache_;
};

// The newest index of a file, which one thread updates for all readers. See shared_for_file().
class SharedHeadIndex {
 public:
  // Returns null until the first update. Call it before your transaction begins. Thread-safe.
  std::shared_ptr<const HeadIndex> get() const;
  // Indexes the new segments in a transaction of its own. Errors are those of SQLite.
  Result<void> update(storage::Connection& db, bool prune);

 private:
  mutable std::mutex mutex_;
  std::shared_ptr<const HeadIndex> newest_;
};

}  // namespace dunlin::series
