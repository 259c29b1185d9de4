#pragma once

#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "common/base/problems/problem.h"

namespace dunlin::api {

// Remembers the programs of this machine that have tried to read without a token, and lack the
// right of the node's socket (docs/reference/http.md, "Access"). Thread-safe.
class RefusedReaders {
 public:
  // A further program evicts the one that has been quiet longest, first among those of the user
  // that has most.
  static constexpr std::size_t kProgramsMax = 16;

  // `agent` is the untrusted User-Agent. `user` is the name of the program's user; "" if unknown.
  void add(const std::string& agent, const std::string& user, UtcMicros now);
  // Forgets the programs with this User-Agent, because one of them has read with a token.
  void note_token(const std::string& agent);
  // Describes each program of the last hour.
  std::vector<Problem> problems(UtcMicros now) const;

 private:
  mutable std::mutex mutex_;
  std::map<std::pair<std::string, std::string>, Recurrence> refusals_;  // by User-Agent and user
};

}  // namespace dunlin::api
