#pragma once

#include <prometheus/histogram.h>

#include <set>
#include <string>

#include "common/base/telemetry/metrics_page.h"
#include "common/node/node_view.h"

namespace dunlin::api {

// Adds the metrics of replication and storage. At most `nodes_max` other nodes get their own
// series, and the `troubled` ones are among the first. All others still count in the totals for
// each cell and in dunlin_nodes_unlisted. O(nodes log nodes).
void add_node_metrics(telemetry::MetricsPage& page, const node::NodeReport& report,
                      const std::set<NodeId>& troubled = {}, std::size_t nodes_max = 1000);
// Adds the version and the resources of this process, and the expiry of the certificate in a file.
void add_process_metrics(telemetry::MetricsPage& page, const std::string& certificate_file);

// Renders /metrics, and keeps the histogram of the replication latency. Thread-safe.
class Metrics {
 public:
  // Records the time from an entry's creation on another node until it is durable on this node. The
  // two nodes have different clocks, so a negative latency counts as zero.
  void observe_replication_latency(Duration latency);

  // Returns the page and the histogram in the Prometheus text format 0.0.4.
  std::string render(telemetry::MetricsPage page) const;
  static constexpr const char* kContentType = "text/plain; version=0.0.4; charset=utf-8";

 private:
  prometheus::Histogram latency_{
      prometheus::Histogram::BucketBoundaries{0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25,
                                              0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600}};
};

}  // namespace dunlin::api
