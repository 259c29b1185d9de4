#pragma once

#include <string>

#include "docker/grafana/tool/panels.h"

namespace dunlin::grafana {

// Returns a dashboard as JSON that Grafana can import and provision.
std::string grafana_json(const Dashboard& dashboard);

}  // namespace dunlin::grafana
