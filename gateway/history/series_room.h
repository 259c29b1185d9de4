#pragma once

#include "gateway/history/job.h"

namespace dunlin::gateway::history {

// Applies the quota of series to the new series of one log (docs/internals/history.md#quotas).
// Series that have no readings left do not count.
class SeriesRoom {
 public:
  SeriesRoom(Job& job, const LogId& log) : job_(job), log_(log) {}
  // Returns whether the index takes a further series from the writer of a definition.
  Result<bool> take(std::uint64_t definition);

 private:
  Result<std::string> token_of(const LogId& log, std::uint64_t definition);
  Result<void> count_by_token();

  Job& job_;
  const LogId log_;
  std::optional<std::uint64_t> of_node_;
  // Until `counted_`, this has only the series that take() has added.
  std::map<std::string, std::uint64_t> of_token_;
  std::map<std::uint64_t, std::string> tokens_;  // by definition of this log
  bool counted_ = false;
};

}  // namespace dunlin::gateway::history
