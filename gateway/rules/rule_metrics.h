#pragma once

#include <cstddef>
#include <mutex>
#include <string>
#include <vector>

#include "common/base/telemetry/metrics_page.h"

namespace dunlin::gateway {

// The firing rules in /metrics. It keeps a copy of them, so that a scrape never waits for their
// evaluation. Thread-safe.
class RuleMetrics {
 public:
  // Counts the firing series of one rule on one device.
  struct Firing {
    std::string rule;
    std::string node;  // empty if the rule is about no device
    std::size_t series = 0, silenced = 0, acknowledged = 0;
  };

  // Replaces all rows. Beyond `rows_max`, the rules that
  // fire on most devices lose rows.
  void set(std::vector<Firing> rows, std::size_t rows_max = 2000);
  void add_to(telemetry::MetricsPage& page) const;

 private:
  mutable std::mutex mutex_;
  std::vector<Firing> rows_;
  std::size_t unlisted_ = 0;
};

}  // namespace dunlin::gateway
