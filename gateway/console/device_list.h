#pragma once

#include <memory>
#include <vector>

#include "common/api/read/queries.h"
#include "common/feature/context.h"

namespace dunlin::api {

// Adds GET /v1/devices and GET /v1/inputs (docs/reference/http.md, "Devices"). `context` must
// outlive the routes.
void add_device_list(std::vector<feature::Route>& routes, const feature::Context& context,
                     const std::shared_ptr<Queries>& queries);

}  // namespace dunlin::api
