#pragma once

#include "gateway/feature.h"

namespace dunlin::gateway {

// Adds the endpoints that change rules, silences and acknowledgements
// (docs/reference/http.md, "Management" and "Formulas").
void add_rule_endpoints(Context& context);

}  // namespace dunlin::gateway
