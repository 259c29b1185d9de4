#pragma once

#include <cstddef>

#include "common/base/telemetry/metrics_page.h"
#include "gateway/labels/fleet_labels.h"

namespace dunlin::gateway {

// Adds a series for each label of each device, but at most `series_max`. If there are more, the
// devices with the most labels lose their last ones, so that no device crowds out the others.
void add_label_metrics(telemetry::MetricsPage& page, const FleetLabels& labels,
                       std::size_t series_max = 50'000);

}  // namespace dunlin::gateway
