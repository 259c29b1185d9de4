#pragma once

#include "common/api/read/queries.h"
#include "common/feature/context.h"

namespace dunlin::api {

// Answers GET /v1/inputs (docs/reference/http.md, "Devices").
http::Response list_inputs(const feature::Context& context, Queries& queries,
                           const http::Request& request);

}  // namespace dunlin::api
