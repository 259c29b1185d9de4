#pragma once

#include <map>

#include "common/base/time/token_bucket.h"
#include "common/core/replication/context.h"

namespace dunlin::replication {

// Checks whether a gateway's copy of one of this node's logs matches the local copy. After a
// database was restored or copied, a log can have two branches: different entries with the same
// sequence numbers. The check compares the hashes at the gateway's newest entry.
class BranchCheck {
 public:
  explicit BranchCheck(Context& context) : c_(context) {}

  enum class Branch {
    ours,
    another,
    beyond,   // the gateway has entries past the point where we closed the log; we ignore them
    unknown,  // we must first read our hash from storage; ask again after on_read_finished()
  };
  // Compares a gateway's hash of entry `head` with the local hash. Assumes a match if this node has
  // deleted the entry. Returns `unknown` while the local hash has yet to be read from storage.
  Branch of(const Moment& now, const LogId& log, Seq head, const Hash& hash);

  // Caches the hash of a new segment's last entry. When a gateway later reports that entry as its
  // newest, we can compare hashes without reading from storage.
  void written(const SegmentInfo& segment);
  void rolled_back(const LogId& log) { ends_.erase(log); }
  // Handles the storage read that of() started to look up a hash. Returns whether the read
  // succeeded, or nothing if this object did not request the read.
  std::optional<bool> on_read_finished(const ReadFinished& finished);

 private:
  static constexpr std::size_t kEndsMax = 64;  // maximum number of hashes to cache for one log
  static constexpr std::int64_t kReadsPerSecond = 10, kReadsBurst = 256;
  struct Reading {
    LogId log;
    Seq seq = 0;
  };
  using Ends = std::map<Seq, std::optional<Hash>>;  // an empty hash marks a deleted entry

  void remember(const LogId& log, Seq seq, std::optional<Hash> hash);

  Context& c_;
  // Cached hashes of our entries, which save storage reads when we compare logs with a gateway.
  std::map<LogId, Ends> ends_;
  std::map<Token, Reading> readings_;
  TokenBucket reads_{kReadsPerSecond, kReadsBurst};
};

}  // namespace dunlin::replication
