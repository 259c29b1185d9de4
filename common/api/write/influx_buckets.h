#pragma once

#include "common/api/read/queries.h"
#include "gateway/influxql/influxql.h"

namespace dunlin::api {

// Returns the routes that clients of InfluxDB 2 use before they write: /ready, organisations,
// buckets, their mappings and their keys. None of them changes what the node keeps. `prepare`
// returns a request with the present policies and the created databases, and runs on the threads of
// queries.
std::vector<feature::Route> influx_bucket_routes(
    const std::shared_ptr<Queries>& queries,
    const std::function<Result<influxql::Request>(const http::Request&)>& prepare);

}  // namespace dunlin::api
