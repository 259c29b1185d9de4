#pragma once

#include "gateway/feature.h"

namespace dunlin::gateway {

// Adds /v1/fetch, which estimates and orders withheld readings (docs/reference/http.md, "Paid
// links").
void add_fetch_endpoints(Context& context);

}  // namespace dunlin::gateway
