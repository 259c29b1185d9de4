#pragma once

#include <mutex>
#include <string>
#include <vector>

#include "common/node/loop/core.h"

namespace dunlin::node {

// Gives the replica the problems and failing inputs that it reports to other nodes. Thread-safe.
class OwnStatus {
 public:
  explicit OwnStatus(Core& core) : core_(core) {}

  void start();
  void set_failing(std::vector<std::string> types);
  void report_problems();

 private:
  Core& core_;
  std::vector<replication::Vector::Problem> reported_problems_;  // needs the turn
  std::mutex mutex_;
  std::vector<std::string> failing_;  // the last argument of set_failing(); guarded by mutex_
};

}  // namespace dunlin::node
