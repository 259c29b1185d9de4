#pragma once

#include <string>
#include <thread>

namespace dunlin::gateway {

// Updates the precomputed aggregates of a gateway's readings (common/query/summary_file.h) on a
// low-priority thread. Queries fall back to raw readings where summaries are missing, so a failure
// only slows them down. Failures are logged hourly.
class Summariser {
 public:
  explicit Summariser(std::string database);

 private:
  void run(const std::stop_token& stop) const;

  const std::string database_;
  std::jthread thread_;  // declared last, so that the thread stops first
};

}  // namespace dunlin::gateway
