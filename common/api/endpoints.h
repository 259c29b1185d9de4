#pragma once

#include "common/api/auth/guard.h"
#include "common/api/read/queries.h"
#include "gateway/console/event_stream.h"

namespace dunlin::api {

// Returns the routes for the console, the status, queries and tables. All arguments must outlive
// the routes.
std::vector<feature::Route> node_routes(const feature::Context& context, Guard& guard,
                                        EventStream& events,
                                        const std::shared_ptr<Queries>& queries);

}  // namespace dunlin::api
