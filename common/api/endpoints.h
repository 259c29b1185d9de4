#pragma once

#include "common/api/event_stream.h"
#include "common/api/guard.h"

namespace dunlin::api {

// Returns the routes for the console, the status, queries and tables. Each call gives routes with a
// connection to the database of their own. All arguments must outlive the routes.
std::vector<feature::Route> node_routes(const feature::Context& context, Guard& guard,
                                        EventStream& events);

}  // namespace dunlin::api
