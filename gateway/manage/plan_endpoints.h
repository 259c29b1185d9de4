#pragma once

#include "gateway/feature.h"

namespace dunlin::gateway {

// Adds the endpoints that change settings, rules, commands, rollouts and replacements, and those
// that list commands (docs/reference/http.md, "Management").
void add_plan_endpoints(Context& context);

}  // namespace dunlin::gateway
