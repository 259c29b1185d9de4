#pragma once

#include <string>

#include "cli/dashboards/panels.h"

namespace dunlin::cli {

// Returns the Prometheus query for a series. The query may contain Grafana's variables.
std::string promql(const Series& series);

}  // namespace dunlin::cli
