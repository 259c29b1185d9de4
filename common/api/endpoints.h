#pragma once

#include "common/api/event_stream.h"
#include "common/api/guard.h"
#include "common/api/queries.h"

namespace dunlin::api {

// Returns the routes for the console, the status, queries and tables. All arguments must outlive
// the routes.
std::vector<feature::Route> node_routes(const feature::Context& context, Guard& guard,
                                        EventStream& events,
                                        const std::shared_ptr<Queries>& queries);

}  // namespace dunlin::api
