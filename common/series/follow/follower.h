#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/entry.h"
#include "common/series/corrections/correction.h"
#include "common/series/corrections/replacements.h"
#include "common/storage/logs/rollbacks.h"

namespace dunlin::series {

class Catalog;
class RebuiltEntries;

// A log as a Follower found it at its last poll.
struct FollowedLog {
  std::int64_t id = 0;  // the log's row id in the table `logs`
  LogId log;
  storage::Rollbacks rollbacks = {};
  IntervalSet held = {};       // in segments or in history, where gaps may make them incomplete
  IntervalSet truncated = {};  // those of `held` that only history has
  IntervalSet released = {};   // these entries were deleted, and history does not cover them
  IntervalSet acked = {};      // gateways have acknowledged these entries of this node
  // Later entries are invalid, because the fleet has revoked the author. The sets above and
  // Follower::next() leave them out.
  Seq last = kSeqMax;
  Seq sealed = 0;  // the entry with which the author has closed the log, or 0
};

// Says which readings some entries of history may lack. Purged readings alone do not count.
struct Lack {
  std::set<std::string> streams = {};  // as they were written; "" stands for any
  bool may_return = false;             // another gateway may still repair them
  bool operator==(const Lack&) const = default;
};
struct IncompleteEntries {
  IntervalSet entries;
  Lack lack;
};

// Consecutive entries of which the consumer has not processed some: a stored segment, or entries
// that were rebuilt from history. SegmentRows decodes both.
struct FollowedSegment {
  Interval interval = {};
  IntervalSet fresh = {};      // the unprocessed entries
  std::uint64_t readings = 0;  // number of readings in the whole segment
  ByteView body = {};          // valid until the next call of next()

  // Only rebuilt entries have these members, and they have no `body`.
  std::shared_ptr<const RebuiltEntries> rebuilt = {};
  Lack lack = {};
  TimeSpan times = {};  // covers all readings that they have ever had
  // The next entries of the log are in memory. Ask for them before you turn to another log.
  bool continues = false;

  // Decodes the unprocessed entries. Rebuilt ones have only their clock and their readings, by
  // stream and time. Returns `corrupt` when the segment cannot be decoded.
  Result<std::vector<Entry>> entries() const;
};

// Follows the stored logs for everything that derives data from them: tables, sinks,
// rules and `tail`. It has a read-only connection of its own, and the node may write meanwhile.
// Where a gateway has truncated a log, the follower continues from its history.
//
// Entries arrive out of order, so a single offset cannot track progress. A consumer keeps the set
// of entries that it has processed (storage::Cursor), and gets segments with other entries:
//
//   DUNLIN_ASSIGN(const std::vector<FollowedLog> logs, follower.poll());
//   for (const FollowedLog& log : logs) {
//     storage::Cursor& cursor = cursors[log.log];
//     if (cursor.rollbacks != log.rollbacks.times) ...  // drop what was derived from the log
//     while (true) {
//       DUNLIN_ASSIGN(const auto segment, follower.next(log, cursor.taken));
//       if (!segment) break;
//       ...  // use the fresh entries
//       cursor.taken.insert(segment->fresh);
//     }
//   }
//
// Not thread-safe. Errors are those of storage::open_log_file() and of SQLite.
class Follower {
 public:
  enum class Logs { readings, tables };
  // `rebuilt_bytes_max` bounds the memory for entries from history.
  static Result<Follower> open(const std::string& path, Logs wanted = Logs::readings,
                               std::size_t rebuilt_bytes_max = 16 << 20);

  // Returns the logs with new segments or new history since the last call. Returns all logs at
  // the first call, after a rollback, a revocation or an error, and after rescan().
  Result<std::vector<FollowedLog>> poll();
  // Call it after you have dropped the result of a poll, or to learn what retention has deleted.
  void rescan() { newest_ = -1; }
  // Returns the segment with the lowest valid entry that is not in `taken`, or nothing.
  Result<std::optional<FollowedSegment>> next(const FollowedLog& log, const IntervalSet& taken);
  // Returns those of some entries of which history lacks readings. It may read their chunks.
  Result<std::vector<IncompleteEntries>> incomplete(const FollowedLog& log,
                                                    const IntervalSet& entries);
  // Returns the clock of an entry, or nothing if it is unknown.
  Result<std::optional<Hlc>> clock_of(const FollowedLog& log, Seq seq);

  // Counts how often poll() has found that streams, clocks or names of nodes may have changed.
  std::uint64_t catalog_version() const { return catalog_version_; }
  // Returns a catalog that is at least as new as the last poll. Loading takes long in a large
  // fleet, so it happens only after a change. `replaced` must always be the same. Without
  // `corrections`, it shows all as it was written. Without both, all followers of the file in this
  // process share the newest catalog, so do not keep it longer than you need it.
  Result<std::shared_ptr<const Catalog>> catalog(
      const Replacements& replaced = {},
      const std::shared_ptr<const Corrections>& corrections = {});

  // Returns the revocations as of the last poll.
  const std::map<NodeId, Revoke>& revocations() const { return revocations_; }

  storage::Connection& db() { return db_; }

 private:
  class SharedCatalog;
  Follower(storage::Connection db, Logs wanted) : db_(std::move(db)), wanted_(wanted) {}
  Result<void> read_branches();
  Result<void> add(const storage::Statement& row, std::vector<FollowedLog>& logs);
  void catalog_changed();
  Result<std::int64_t> poll_ranges();
  Result<std::optional<FollowedSegment>> next_stored(const FollowedLog& log,
                                                     const IntervalSet& taken);

  storage::Connection db_;
  Logs wanted_;
  storage::Statement select_segment_;
  Bytes body_;
  bool has_history_ = false;
  std::pair<std::int64_t, std::string>
      newest_range_;  // the row id and the entries, at the last poll
  std::size_t rebuilt_bytes_max_ = 0;
  std::shared_ptr<const RebuiltEntries> rebuilt_;
  Instant rebuilt_used_{};
  std::int64_t newest_ = -1;                // the highest segment id of the last poll
  std::optional<std::uint64_t> redefined_;  // the log store counts revocations with this number
  std::map<std::int64_t, storage::Rollbacks> rollbacks_;
  std::map<NodeId, Revoke> revocations_;
  struct Seen {
    std::int64_t id = 0;
    LogId log;
    Seq definitions = 0;  // the number of entries, if the log holds definitions
    bool operator==(const Seen&) const = default;
  };
  std::vector<Seen> seen_;  // all logs, sorted by id
  std::shared_ptr<SharedCatalog> shared_;
  std::uint64_t outdated_loads_ = 0;        // so many loads of `shared_` may have missed a change
  std::shared_ptr<const Catalog> catalog_;  // the unshared one; null if it must be loaded
  std::shared_ptr<const Corrections> corrections_;  // those of `catalog_`
  Replacements replaced_;                           // the same
  std::uint64_t catalog_version_ = 0;
};

}  // namespace dunlin::series
