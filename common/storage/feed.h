#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/base/time.h"
#include "common/log/entry.h"
#include "common/log/interval_set.h"
#include "common/log/limits.h"
#include "common/storage/log_files.h"

namespace dunlin::storage {

// Records which entries of a log a consumer of a Feed has processed. The consumer stores its
// cursors together with the data that it derives, in the same transaction. A cursor stays valid
// after compaction, retention and restarts.
struct FeedCursor {
  IntervalSet taken;
  std::uint64_t rollbacks = 0;  // how often the log had been rolled back when it was read
};

// A change feed of stored log entries, for consumers that derive data such as summaries. Entries
// arrive out of order, so a single offset cannot track progress. Each consumer records the set of
// entries it has processed, and the feed returns segments that contain unprocessed ones.
//
//   DUNLIN_ASSIGN(const std::vector<FeedLog> logs, feed.changed());
//   for (const FeedLog& log : logs) {
//     FeedCursor& cursor = cursors[log.log];
//     if (cursor.rollbacks != log.rollbacks.times) ...  // drop what was derived from the log
//     while (true) {
//       DUNLIN_ASSIGN(const std::optional<FeedSegment> next, feed.next(log, cursor.taken));
//       if (!next) break;
//       ...  // use the fresh entries
//       cursor.taken.insert(next->fresh);
//     }
//   }
//
// Revoking a node can also truncate its logs; Catalog::Log::last is the last valid entry.

// Counts how often a log was rolled back, which removes its newest entries. A consumer that sees
// the count change must assume that the entries after `kept` were deleted or replaced.
struct Rollbacks {
  std::uint64_t times = 0;
  Seq kept = kSeqMax;  // entries up to this number were never replaced
};

struct FeedLog {
  std::int64_t id = 0;  // the log's row id in the table `logs`
  LogId log;
  Rollbacks rollbacks = {};
};

// A stored segment with entries that the consumer has not processed yet.
struct FeedSegment {
  Interval interval;
  IntervalSet fresh;           // the unprocessed entries
  std::uint64_t readings = 0;  // number of readings in the whole segment
  // The UTC range of the segment's readings; time_max < time_min if none has a UTC time.
  UtcMicros time_min = 0, time_max = -1;
  ByteView body;  // valid until the next call of next()

  // Decodes the unprocessed entries. Returns `corrupt` when the segment cannot be decoded.
  Result<std::vector<Entry>> entries() const;
};

// Lists changed logs and reads their unprocessed segments. Not thread-safe.
class Feed {
 public:
  explicit Feed(LogFiles& files) : files_(&files) {}

  // Returns the logs with new segments since the last call; the first call returns all logs. Each
  // change is reported once, so a consumer that aborts its processing must create a new Feed.
  Result<std::vector<FeedLog>> changed();
  // Returns the stored segment with the lowest entry that is not in `taken`; nothing if there is
  // none.
  Result<std::optional<FeedSegment>> next(const FeedLog& log, const IntervalSet& taken);

 private:
  LogFiles* files_;
  std::map<std::string, std::int64_t> newest_;  // the highest segment id seen in each file
  std::map<std::string, Statement> select_;     // one query for each database file
  Bytes body_;
};

// Returns the rollbacks by logs.id, for logs that had any.
Result<std::map<std::int64_t, Rollbacks>> read_rollbacks(Connection& db,
                                                         const std::vector<std::string>& schemas);
// Returns an opaque token that changes with each rollback or revocation. When it changes, consumers
// must create a new Feed, because Feed::changed() does not report removed entries.
Result<std::string> read_branches(LogFiles& files);
// Records that a log was truncated after entry `last`.
Result<void> note_rollback(Connection& db, std::int64_t log, Seq last);

}  // namespace dunlin::storage
