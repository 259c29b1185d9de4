#pragma once

#include <cstddef>
#include <set>

#include "common/base/telemetry/metrics_page.h"
#include "common/feature/context.h"
#include "common/node/node_view.h"

namespace dunlin::api {

// Adds the problems and notices of the status in at most `series_max` series, and counts the
// others. Critical problems come first. The codes of a severity share the room evenly, so that a
// common problem cannot hide a rare one. Returns the nodes that have a problem other than being
// offline.
std::set<NodeId> add_problem_metrics(telemetry::MetricsPage& page, const node::NodeReport& report,
                                     const feature::Status& features,
                                     std::size_t series_max = 2000);

}  // namespace dunlin::api
