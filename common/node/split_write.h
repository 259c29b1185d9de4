#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/replication/io.h"
#include "common/storage/placement.h"

namespace dunlin::node {

// Splits a Write into one part per database file (shard) and combines the results. Does no I/O.
// Certificate revocations are copied to every shard, because each needs them to resolve forked
// logs. Rejected segments and the certificate authority's log go to shard 0.
class SplitWrite {
 public:
  SplitWrite(replication::Write write, const storage::Placement& placement, std::size_t shards);

  // Moves out the parts, keyed by shard index. The result is never empty. Call it only once.
  std::map<std::size_t, replication::Write> take_parts() { return std::move(parts_); }

  // Records the result of one part.
  void finished(std::size_t shard, Result<std::vector<WriteOutcome>> outcomes);
  // Returns the answer to the whole Write once all parts have finished: all outcomes in order, or
  // the error of one part. After an error, other parts may be durable.
  std::optional<replication::WriteFinished> answer() const;

 private:
  replication::Token token_;
  std::map<std::size_t, replication::Write> parts_;
  std::vector<std::size_t> shard_of_;  // the shard of each segment
  std::size_t unfinished_;
  std::map<std::size_t, std::vector<WriteOutcome>> outcomes_;
  std::optional<Error> error_;
};

}  // namespace dunlin::node
