#pragma once

#include <functional>
#include <string>

#include "common/api/http_api.h"

namespace dunlin::agent {

// Returns the end of a refusal, such as "on a gateway, at https://gate-1:7443".
using WayToGateway = std::function<std::string()>;

// Adds the routes that InfluxDB's writers use at their start. /query knows only these statements:
//
//   CREATE DATABASE name
//   SHOW DATABASES
//   SHOW RETENTION POLICIES [ON name]
//
// It refuses a request with any other statement as a whole.
void answer_influx_writers(feature::Context& context, api::HttpApi& api, const WayToGateway& way);

}  // namespace dunlin::agent
