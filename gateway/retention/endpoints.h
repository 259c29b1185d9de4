#pragma once

#include "gateway/retention/rules.h"

namespace dunlin::gateway::retention {

// Adds /v1/retention and /v1/streams (docs/reference/http.md, "Retention").
void add_endpoints(Context& context, Rules& rules);

}  // namespace dunlin::gateway::retention
