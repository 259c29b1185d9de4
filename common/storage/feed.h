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

// What a consumer has taken of a log. The consumer stores its cursors together with the data that
// it derives, in the same transaction. A cursor stays valid after compaction, retention and
// restarts.
struct FeedCursor {
  IntervalSet taken;
  std::uint64_t rollbacks = 0;  // of the log when the entries were taken
};

// Delivers what a database stores, to parts that derive other data from it, such as summaries.
// Entries arrive out of order, and compaction merges segments. So a consumer remembers the entries
// that it took, and the feed finds stored segments with others.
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
// A revocation also ends a log earlier than before; Catalog::Log::last says where.

// Counts how often another branch replaced entries of a log. If `times` differs from the cursor's
// count, entries after `kept` may have been deleted or replaced since the consumer took them.
struct Rollbacks {
  std::uint64_t times = 0;
  Seq kept = kSeqMax;  // entries up to this number were never replaced
};

struct FeedLog {
  std::int64_t id = 0;  // logs.id
  LogId log;
  Rollbacks rollbacks = {};
};

// A stored segment with entries that the consumer has not taken.
struct FeedSegment {
  Interval interval;
  IntervalSet fresh;           // the entries to take
  std::uint64_t readings = 0;  // of the whole segment
  // UTC of these readings, in microseconds; time_max < time_min if none has a known UTC.
  UtcMicros time_min = 0, time_max = -1;
  ByteView body;  // valid until the next call of next()

  // Decodes the fresh entries. Returns `corrupt` when the segment cannot be decoded.
  Result<std::vector<Entry>> entries() const;
};

// Not thread-safe.
class Feed {
 public:
  explicit Feed(LogFiles& files) : files_(&files) {}

  // Returns the logs with new segments since the last call; the first call returns all logs. A
  // consumer that did not finish with these logs begins again with a new Feed.
  Result<std::vector<FeedLog>> changed();
  // Returns the stored segment with the lowest entry that is not in `taken`; nothing if there is
  // none.
  Result<std::optional<FeedSegment>> next(const FeedLog& log, const IntervalSet& taken);

 private:
  LogFiles* files_;
  std::map<std::string, std::int64_t> newest_;  // the last segments.id of each schema
  std::map<std::string, Statement> select_;     // by schema
  Bytes body_;
};

// Returns the rollbacks by logs.id, for logs that had any.
Result<std::map<std::int64_t, Rollbacks>> read_rollbacks(Connection& db,
                                                         const std::vector<std::string>& schemas);
// Returns a text that changes with each rollback and each revocation. Feed::changed() does not name
// a log that only lost entries, so a consumer begins again with a new Feed after such a change.
Result<std::string> read_branches(LogFiles& files);
// Notes a rollback that kept the entries up to `last`.
Result<void> note_rollback(Connection& db, std::int64_t log, Seq last);

}  // namespace dunlin::storage
