#pragma once

#include "common/api/http_api.h"

namespace dunlin::api {

// Returns the routes for the status, queries and tables. Both arguments must outlive the routes.
std::vector<feature::Route> node_routes(const feature::Context& context, HttpApi& api);

}  // namespace dunlin::api
