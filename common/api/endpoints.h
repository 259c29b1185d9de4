#pragma once

#include "common/api/event_stream.h"
#include "common/api/guard.h"
#include "common/api/http_api.h"
#include "common/http/server.h"
#include "common/telemetry/metrics.h"

namespace dunlin::api {

// Adds all endpoints to the server. All references must outlive it. `stop` ends running queries.
void add_endpoints(http::Server& server, node::NodeView& node, telemetry::Metrics& metrics,
                   Guard& guard, EventStream& events, const HttpApiOptions& options,
                   std::stop_token stop);

}  // namespace dunlin::api
