#pragma once

#include "common/api/read/queries.h"
#include "common/feature/context.h"

namespace dunlin::api {

// Returns the routes of /query, which answers InfluxQL (docs/reference/influxql.md), and of
// /api/v2/query, which refuses Flux, and those of influx_buckets.h. `context` and `guard` must
// outlive them.
std::vector<feature::Route> influx_query_routes(const feature::Context& context, Guard& guard,
                                                const std::shared_ptr<Queries>& queries);

}  // namespace dunlin::api
