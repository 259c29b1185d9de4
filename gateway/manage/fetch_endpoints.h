#pragma once

#include "common/api/read/queries.h"
#include "common/feature/context.h"

namespace dunlin::api {

// Adds /v1/fetch, which estimates and orders withheld readings, and /v1/link/unmetered
// (docs/reference/http.md, "Paid links"). `context` must outlive the routes.
void add_link_endpoints(std::vector<feature::Route>& routes, const feature::Context& context,
                        const std::shared_ptr<Queries>& queries);

}  // namespace dunlin::api
