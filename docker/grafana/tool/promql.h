#pragma once

#include <string>

#include "docker/grafana/tool/panels.h"

namespace dunlin::grafana {

// Returns the Prometheus query for a series. The query may contain Grafana's variables.
std::string promql(const Series& series);

}  // namespace dunlin::grafana
