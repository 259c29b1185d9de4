#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "common/base/time.h"
#include "common/telemetry/snapshot.h"

namespace dunlin::telemetry {

struct MetricsOptions {
  std::string version;
  std::string revision;
  // At most this many nodes get their own series. All others still count in the totals for each
  // cell and in dunlin_nodes_unlisted.
  std::size_t nodes_max = 1000;
};

// Renders the /metrics page. The totals come from a Snapshot; this object only keeps the histogram
// of the replication latency. Thread-safe.
class Metrics {
 public:
  explicit Metrics(MetricsOptions options);
  ~Metrics();
  Metrics(const Metrics&) = delete;
  Metrics& operator=(const Metrics&) = delete;

  // Records the time from an entry's creation on another node until it is durable on this node. The
  // two nodes have different clocks, so a negative latency counts as zero.
  void observe_replication_latency(Duration latency);

  // Returns the Prometheus text format 0.0.4. O(nodes log nodes).
  std::string render(const Snapshot& snapshot) const;
  static constexpr const char* kContentType = "text/plain; version=0.0.4; charset=utf-8";

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace dunlin::telemetry
