#pragma once

#include <map>

#include "common/base/token_bucket.h"
#include "common/replication/context.h"

namespace dunlin::replication {

// Checks whether a gateway has this database's branch of an own log. A restored backup and a copied
// database continue the same log with other entries. The hash of the head tells the branches apart.
class BranchCheck {
 public:
  explicit BranchCheck(Context& context) : c_(context) {}

  enum class Branch {
    ours,
    another,
    beyond,   // the gateway has entries after the log's Seal; this node ignores them
    unknown,  // storage was asked; repeat the question when on_read_finished() returns true
  };
  // Compares a gateway's hash of entry `head` with ours. An entry that this node has deleted counts
  // as ours. Returns `unknown` while a read from storage is pending or rate-limited.
  Branch of(const Moment& now, const LogId& log, Seq head, const Hash& hash);

  // Notes a segment that was handed to storage. Gateways may have it before its write is reported.
  void written(const SegmentInfo& segment);
  void rolled_back(const LogId& log) { ends_.erase(log); }
  // Returns true if of() can now answer, and false if the read failed. Returns nothing if another
  // part of the replica requested the read.
  std::optional<bool> on_read_finished(const ReadFinished& finished);

 private:
  static constexpr std::size_t kEndsMax = 64;  // of a log
  static constexpr std::int64_t kReadsPerSecond = 10, kReadsBurst = 256;
  struct Reading {
    LogId log;
    Seq seq = 0;
  };
  using Ends = std::map<Seq, std::optional<Hash>>;  // no hash: the entry was deleted

  void remember(const LogId& log, Seq seq, std::optional<Hash> hash);

  Context& c_;
  std::map<LogId, Ends> ends_;  // hashes of entries, mostly of the last ones of segments
  std::map<Token, Reading> readings_;
  TokenBucket reads_{kReadsPerSecond, kReadsBurst};
};

}  // namespace dunlin::replication
