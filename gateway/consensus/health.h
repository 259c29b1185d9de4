#pragma once

#include <map>
#include <mutex>

#include "common/feature/context.h"
#include "dunlin/result.h"

namespace dunlin::gateway {

// Knows whether a gateway can write agreed tables, for writers and for /metrics. Logs each change
// of that state. Thread-safe.
class ConsensusHealth {
 public:
  // Records that the gateway has all writes up to `revision`, and that etcd accepts new writes.
  void available(std::uint64_t revision);
  // Records that etcd gives no usable answer.
  void unavailable(const Error& why);
  // Records that etcd answers, but has lost writes.
  void halted(const Error& why);
  // Returns the error of the last call of unavailable(), unless etcd has answered since.
  Result<void> reachable() const;

  // Counts a write. `error` is null if the write succeeded.
  void count(const Error* error);

  void add_metrics(telemetry::MetricsPage& page) const;
  void add_problems(feature::Status& status) const;

 private:
  mutable std::mutex mutex_;
  bool available_ = false, halted_ = false;
  std::uint64_t revision_ = 0;
  Result<void> reachable_;
  std::map<std::string, std::uint64_t> writes_{
      {"done", 0}, {"refused", 0}, {"unavailable", 0}, {"unknown", 0}};
};

}  // namespace dunlin::gateway
