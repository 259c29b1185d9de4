// Serves the labels of devices in /metrics, which no customer may read.
#include "gateway/feature.h"

#include <memory>
#include <mutex>
#include <utility>

#include "gateway/labels/fleet_labels.h"
#include "gateway/labels/label_metrics.h"

namespace dunlin::gateway {

namespace {

// The labels as last read. Alerts are routed by them, so they must outlast a rebuild of the tables.
struct ScrapedLabels {
  std::mutex mutex;
  FleetLabels labels;
};

Result<void> start_labels(Context& context) {
  ScrapedLabels& last = context.keep(std::make_unique<ScrapedLabels>());
  context.on_metrics([&last, path = context.log_path()](telemetry::MetricsPage& page) {
    const std::lock_guard lock(last.mutex);
    if (Result<FleetLabels> read = FleetLabels::beside(path); read.ok())
      last.labels = *std::move(read);
    add_label_metrics(page, last.labels);
  });
  return {};
}

}  // namespace

Feature labels_feature(config::Table&) {
  return {.start = start_labels};
}

}  // namespace dunlin::gateway
