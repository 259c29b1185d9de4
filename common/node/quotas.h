#pragma once

#include <map>
#include <mutex>

#include "common/base/time/time.h"
#include "common/core/log/writer.h"

namespace dunlin::node {

// Counts the bytes of each token and device against a gateway's daily quota, as a leaky bucket
// (docs/internals/history.md#quotas). It uses no clock and does no I/O. Thread-safe.
class Quotas {
 public:
  static constexpr int kSavedDays = 14;   // a bucket holds the quota of this many days
  using Used = std::map<Writer, double>;  // bytes; a writer with an empty bucket is absent

  void charge(const Writer& writer, std::uint64_t bytes);
  // Returns false while the writer's bucket is full. Always true before the first drain().
  bool admits(const Writer& writer) const;
  // Sets the quota, and takes that of the `passed` time out of each bucket.
  void drain(std::uint64_t bytes_per_day, Duration passed);
  void forget(const Writer& writer);
  // Returns the writers that have used more than the quota of this many days.
  Used beyond(int days) const;

 private:
  mutable std::mutex mutex_;
  double bytes_per_day_ = 0;
  Used used_;
};

}  // namespace dunlin::node
